// Command job stands in for the programs of kubernetes/application. It prints when it starts and stops.
// Under the name "scheduler", it runs until SIGTERM.
package main

import (
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"
)

func main() {
	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, syscall.SIGTERM)
	fmt.Println("job started", time.Now().UnixNano())
	if filepath.Base(os.Args[0]) == "scheduler" {
		<-terminated
		time.Sleep(100 * time.Millisecond) // a successor must wait for this too
	}
	fmt.Println("job stopped", time.Now().UnixNano())
}

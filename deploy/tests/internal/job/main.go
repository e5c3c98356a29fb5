// Command job stands in for the programs of kubernetes/application. It prints when it starts and stops.
// Under the name "scheduler", it runs until SIGTERM, and then drains a child process.
package main

import (
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"
)

func main() {
	switch filepath.Base(os.Args[0]) {
	case "scheduler":
		schedule()
	case "task":
		_, _ = io.Copy(io.Discard, os.Stdin)
		time.Sleep(100 * time.Millisecond) // a successor must wait for this too
	default:
		report("started")
		report("stopped")
	}
}

func report(event string) { fmt.Println("job", event, time.Now().UnixNano()) }

// schedule runs a task that ends after its input does, and that dies if it gets SIGTERM.
func schedule() {
	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, syscall.SIGTERM)

	task := exec.Command(os.Args[0])
	task.Args[0] = "task"
	input, err := task.StdinPipe()
	if err != nil {
		log.Fatal(err)
	}
	if err := task.Start(); err != nil {
		log.Fatal(err)
	}
	report("started")

	<-terminated
	input.Close()
	if err := task.Wait(); err == nil {
		fmt.Println("the task has finished")
	}
	report("stopped")
}

package testport

import (
	"context"
	"net"
	"os/exec"
	"sync"
	"testing"
)

// Other tests of the same process start programs at any time.
func TestPortIsFreeWhileProcessesStart(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	var starting sync.WaitGroup
	defer starting.Wait()
	defer stop()
	for range 2 {
		starting.Go(func() {
			for ctx.Err() == nil {
				_ = exec.Command("true").Run()
			}
		})
	}
	for range 1000 {
		port, release, err := Claim(1)
		if err != nil {
			t.Fatal(err)
		}
		ln, err := net.Listen("tcp", Addr(port))
		if release(); err != nil {
			t.Fatal(err)
		}
		_ = ln.Close()
	}
}

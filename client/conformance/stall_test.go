//go:build linux

package conformance

import (
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// stallLimit is the longest pause of the scripted nodes that a client is sure to overlook. After a longer
// one, a correct client may repeat a request, change sessions, or decide without a node's answer.
const stallLimit = 150 * time.Millisecond

// watchStalls measures the longest time for which this process does not run, until longest is called.
func watchStalls() (longest func() time.Duration) {
	stop, result := make(chan struct{}), make(chan time.Duration)
	last := time.Now()
	go func() {
		var most time.Duration
		for stopped := false; !stopped; {
			select {
			case <-stop:
				stopped = true
			case <-time.After(20 * time.Millisecond):
			}
			now := time.Now()
			most, last = max(most, now.Sub(last)), now
		}
		result <- most
	}()
	return sync.OnceValue(func() time.Duration {
		close(stop)
		return <-result
	})
}

// TestAFailureNamesAStall is not parallel, because it stops the whole process.
func TestAFailureNamesAStall(t *testing.T) {
	ownTest(t)
	f := try(t, "cat", testCase{run: func(c *trial) {
		pause := exec.Command("sh", "-c", `kill -STOP $0; sleep 0.5; kill -CONT $0`, strconv.Itoa(os.Getpid()))
		if err := pause.Run(); err != nil {
			t.Fatal(err)
		}
		c.require(false, "violation")
	}})
	if !strings.Contains(f.transcript, "the suite itself stalled") {
		t.Errorf("the transcript does not mention the stall:\n%s", f.transcript)
	}
}

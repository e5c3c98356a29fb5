//go:build integration

package clustertest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/verify"
)

// holderVariable, set to "ENDPOINTS KEY", makes the test binary run holder instead of the tests.
const holderVariable = "CLUSTERTEST_HOLDER"

// holder holds a lock and checks it continuously. For each check it prints what it would write to a
// resource: the machine's time, the token, and whether it considers the lease valid.
func holder(args string) error {
	endpoints, key, _ := strings.Cut(args, " ")
	cl, err := client.Open(context.Background(), strings.Split(endpoints, ","))
	if err != nil {
		return err
	}
	for {
		lock, err := cl.Acquire(context.Background(), key, client.WithLease(time.Second))
		if err != nil {
			return err
		}
		for valid := true; valid; {
			at := machineTime()
			valid = lock.Err() == nil
			if _, err := fmt.Println(at, lock.Token(), valid); err != nil {
				return err
			}
			<-time.After(5 * time.Millisecond)
		}
	}
}

// machineTime returns a clock reading that is comparable between processes.
func machineTime() int64 {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		panic(err)
	}
	return ts.Nano()
}

// TestHolderFrozen pauses a holder for longer than its lease while another client takes the lock. The
// holder's first check afterwards must report the loss, and a resource that checks tokens must reject
// its late writes.
func TestHolderFrozen(t *testing.T) {
	t.Parallel()
	c := Start(t, 1)
	node := c.Nodes[0]
	other := node.Dial()
	proc := StartProcess(t, []string{holderVariable + "=" + node.Client + " job"}, os.Args[0])
	var resource verify.Resource
	read := 0
	// lines returns the holder's output since the last call.
	type line struct {
		at    int64
		token uint64
		valid bool
	}
	lines := func() (all []line) {
		text := proc.Out.String()[read:]
		text = text[:strings.LastIndexByte(text, '\n')+1]
		read += len(text)
		for s := bufio.NewScanner(strings.NewReader(text)); s.Scan(); {
			var l line
			if _, err := fmt.Sscan(s.Text(), &l.at, &l.token, &l.valid); err != nil {
				t.Fatalf("the holder wrote %q: %v", s.Text(), err)
			}
			all = append(all, l)
		}
		return all
	}
	for range (amount{2, 50, 500}).rounds(t) {
		var held uint64
		Eventually(t, func() error {
			for _, l := range lines() {
				held = l.token
				if !l.valid {
					held = 0
				} else if !resource.Write("job", l.token) {
					return fmt.Errorf("the holder's write with token %d was rejected", l.token)
				}
			}
			if held == 0 {
				return errors.New("the lock is not held")
			}
			return nil
		})
		proc.Signal(syscall.SIGSTOP)
		token := c.Obtain("job", 200) // granted when the lease expires
		if token <= held || !resource.Write("job", token) {
			t.Fatalf("token %d after %d, or it was rejected", token, held)
		}
		thawed := machineTime()
		proc.Signal(syscall.SIGCONT)
		Eventually(t, func() error {
			for _, l := range lines() {
				if l.valid && resource.Write("job", l.token) {
					t.Fatalf("a write with token %d was accepted after one with %d", l.token, token)
				}
				if l.valid && l.at > thawed {
					t.Fatalf("%v after it was thawed the holder still considers token %d valid", time.Duration(l.at-thawed), l.token)
				}
				if !l.valid {
					return nil
				}
			}
			return errors.New("the holder has not checked its lock yet")
		})
		other.Release("job", token)
	}
}

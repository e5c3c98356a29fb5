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
	"github.com/holdfast-lock/holdfast/cluster/verify"
)

// holderVariable makes this test binary a program that holds a lock: "ENDPOINTS KEY".
const holderVariable = "CLUSTERTEST_HOLDER"

// holder is that program. It looks at its lock all the time, and writes to its
// standard output what it would write to a resource: when it looked, on the machine's
// clock, the token, and whether it believes.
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
		for believes := true; believes; {
			at := machineTime()
			believes = lock.Err() == nil
			if _, err := fmt.Println(at, lock.Token(), believes); err != nil {
				return err
			}
			<-time.After(5 * time.Millisecond)
		}
	}
}

// machineTime is the same for all processes.
func machineTime() int64 {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		panic(err)
	}
	return ts.Nano()
}

// TestHolderFrozen freezes a holder for longer than its lease, while another takes the
// lock. Its first look afterwards says that the lock is lost; what it had written
// before and what comes late is turned away by a resource that looks at tokens.
func TestHolderFrozen(t *testing.T) {
	t.Parallel()
	c := Start(t, 1)
	node := c.Nodes[0]
	other := node.Dial()
	proc := StartProcess(t, []string{holderVariable + "=" + node.Client + " job"}, os.Args[0])
	var resource verify.Resource
	read := 0
	// lines are what the holder has written since the last call.
	type line struct {
		at       int64
		token    uint64
		believes bool
	}
	lines := func() (all []line) {
		text := proc.Out.String()[read:]
		text = text[:strings.LastIndexByte(text, '\n')+1]
		read += len(text)
		for s := bufio.NewScanner(strings.NewReader(text)); s.Scan(); {
			var l line
			if _, err := fmt.Sscan(s.Text(), &l.at, &l.token, &l.believes); err != nil {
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
				if !l.believes {
					held = 0
				} else if !resource.Write("job", l.token) {
					return fmt.Errorf("the holder's write with token %d was turned away", l.token)
				}
			}
			if held == 0 {
				return errors.New("the lock is not held")
			}
			return nil
		})
		proc.Signal(syscall.SIGSTOP)
		token := c.Obtain("job", 200) // when the lease is over
		if token <= held || !resource.Write("job", token) {
			t.Fatalf("token %d after %d, or it was turned away", token, held)
		}
		thawed := machineTime()
		proc.Signal(syscall.SIGCONT)
		Eventually(t, func() error {
			for _, l := range lines() {
				if l.believes && resource.Write("job", l.token) {
					t.Fatalf("a write with token %d was accepted after one with %d", l.token, token)
				}
				if l.believes && l.at > thawed {
					t.Fatalf("%v after it was thawed the holder still believes in token %d", time.Duration(l.at-thawed), l.token)
				}
				if !l.believes {
					return nil
				}
			}
			return errors.New("the holder has not looked yet")
		})
		other.Release("job", token)
	}
}

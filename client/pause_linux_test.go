//go:build integration

package client

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client/internal/clock"
)

const frozenEnv = "HOLDFAST_TEST_FROZEN" // the server's address

// After a process pause longer than the lease, the first call of Err reports the lock as lost, before any
// timer has had a chance to run.
func TestFrozenHolder(t *testing.T) {
	if addr := os.Getenv(frozenEnv); addr != "" {
		holdAndCheck(addr)
		return
	}
	g := newLoopbackGranter(t)
	holder := exec.Command(os.Args[0], "-test.run=^TestFrozenHolder$")
	holder.Env = append(os.Environ(), frozenEnv+"="+g.ln.Addr().String())
	holder.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := holder.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	defer holder.Wait()
	defer holder.Process.Kill()
	output := bufio.NewScanner(out)
	for range 2 {
		if !output.Scan() || output.Text() != "held" {
			t.Fatalf("child printed %q", output.Text())
		}
		_ = holder.Process.Signal(syscall.SIGSTOP)
		// The pause begins only when the child has taken the signal.
		if _, err := syscall.Wait4(holder.Process.Pid, nil, syscall.WUNTRACED, nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(MinLease + 100*time.Millisecond)
		_ = holder.Process.Signal(syscall.SIGCONT)
		if !output.Scan() || output.Text() != "lost" {
			t.Fatalf("after a pause longer than its lease: child printed %q", output.Text())
		}
	}
}

// holdAndCheck is the child process. A long gap between two checks identifies the first check after a
// pause.
func holdAndCheck(addr string) {
	cl, err := Open(context.Background(), []string{addr})
	if err != nil {
		fmt.Println(err)
		return
	}
	for {
		l, err := cl.Acquire(context.Background(), "k", WithLease(MinLease))
		if err != nil {
			fmt.Println(err)
			return
		}
		last := clock.Now()
		fmt.Println("held") // we may be stopped from here on
		for {
			now := clock.Now()
			err := l.Err()
			if now-last > MinLease {
				if err != nil {
					fmt.Println("lost")
				} else {
					fmt.Println("still valid")
				}
				break
			}
			last = now
			time.Sleep(time.Millisecond)
		}
	}
}

// runInChild runs one test in a child process, under the given wrapper command, and returns the first line
// of its output. isChild reports whether the caller is that child.
func runInChild(t *testing.T, test string, wrapper ...string) (output string, isChild bool, err error) {
	t.Helper()
	const env = "HOLDFAST_TEST_AGAIN"
	if os.Getenv(env) != "" {
		return "", true, nil
	}
	args := append(wrapper, os.Args[0], "-test.run=^"+test+"$", "-test.count=1")
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(os.Environ(), env+"=1")
	out, err := cmd.CombinedOutput()
	first, _, _ := strings.Cut(string(out), "\n")
	return first, false, err
}

// A time namespace with an earlier boot time simulates a long suspend. Only CLOCK_BOOTTIME shows the
// offset.
func TestClockCountsSuspension(t *testing.T) {
	const slept = 1000 * time.Hour
	output, isChild, err := runInChild(t, "TestClockCountsSuspension", "unshare", "--time", "--boottime", fmt.Sprint(int(slept.Seconds())))
	if isChild {
		fmt.Println(int64(clock.Now()))
		return
	}
	if err != nil {
		t.Skipf("cannot create a time namespace: %v: %s", err, output)
	}
	there, err := strconv.ParseInt(output, 10, 64)
	if d := time.Duration(there) - clock.Now(); err != nil || d < slept-time.Minute || d > slept {
		t.Errorf("%v of suspension counted as %v (error: %v)", slept, d, err)
	}
}

package client

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client/internal/clock"
	"github.com/holdfast-lock/holdfast/wire"
)

const frozenEnv = "HOLDFAST_TEST_FROZEN" // the server's address

// After a process pause longer than the lease, the first call of Err reports the lock as lost, before any
// timer has had a chance to run.
func TestFrozenHolder(t *testing.T) {
	if addr := os.Getenv(frozenEnv); addr != "" {
		holdAndCheck(addr)
		return
	}
	g := newGranter(t, nil)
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
	for range 3 {
		if !output.Scan() || output.Text() != "held" {
			t.Fatalf("child printed %q", output.Text())
		}
		_ = holder.Process.Signal(syscall.SIGSTOP)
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

// A server that briefly stops reading does not cause the session to close, however short one request's wait
// is.
func TestSlowReaderKeepsItsSession(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		patient := acquire(t.Context(), cl, "k", WithWait(time.Minute))
		first := p.expect(wire.OpAcquire)
		hasty := acquire(t.Context(), cl, "l", WithWait(50*time.Millisecond))
		time.Sleep(400 * time.Millisecond)
		second := p.expect(wire.OpAcquire)
		p.reply(wire.Reply{Op: wire.OpTimeout, Owner: second.Owner})
		wantErr(t, (<-hasty).err, ErrTimeout)
		p.grant(first, 7)
		if r := <-patient; r.err != nil {
			t.Errorf("another request's timeout failed this acquire: %v", r.err)
		}
	})
}

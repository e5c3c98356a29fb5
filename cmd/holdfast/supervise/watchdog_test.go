//go:build integration && unix

package supervise

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// The supervisor cannot catch SIGKILL, so the watchdog must terminate the command.
func TestSupervisorKilled(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"exits on TERM": `sh -c 'echo ready; while :; do sleep 0.01; done'; exit 0`,
		"own group":     inOwnGroup(`trap "" TERM; echo ready; while :; do sleep 0.01; done`),
		"ignores TERM":  `trap "" TERM; sh -c 'echo ready; while :; do sleep 0.01; done'; while :; do sleep 0.01; done`,
	} {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		attr := &os.ProcAttr{Files: []*os.File{nil, w, os.Stderr}, Env: append(os.Environ(), roleEnv+"=supervisor")}
		p, err := os.StartProcess(os.Args[0], []string{os.Args[0], script}, attr)
		if err != nil {
			t.Fatal(err)
		}
		w.Close()
		in := bufio.NewReader(r)
		if line, err := in.ReadString('\n'); line != "ready\n" {
			t.Fatal(line, err)
		}
		if err := p.Kill(); err != nil {
			t.Fatal(err)
		}
		_, _ = p.Wait()
		// The pipe reaches EOF when its last writer has exited.
		r.SetReadDeadline(time.Now().Add(20 * time.Second))
		if _, err := io.Copy(io.Discard, in); err != nil {
			t.Errorf("%s: the command is still running: %v", name, err)
		}
		r.Close()
	}
}

// The supervisor is killed after the command has died of SIGTERM, while the command's child is still
// running.
func TestSupervisorKilledWhileItWaits(t *testing.T) {
	t.Parallel()
	const script = `echo $$; sh -c "trap \"\" TERM; echo ready; while :; do sleep 0.01; done"; echo never`
	for name, script := range map[string]string{"here": script, "in a group of its own": inOwnGroup(script)} {
		t.Run(name, func(t *testing.T) { killedWhileItWaits(t, script) })
	}
}

func killedWhileItWaits(t *testing.T, script string) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	attr := &os.ProcAttr{Files: []*os.File{nil, w, os.Stderr}, Env: append(os.Environ(), roleEnv+"=supervisor")}
	p, err := os.StartProcess(os.Args[0], []string{os.Args[0], script}, attr)
	w.Close()
	if err != nil {
		t.Fatal(err)
	}
	in := bufio.NewReader(r)
	line, _ := in.ReadString('\n')
	shell, err := strconv.Atoi(strings.TrimSpace(line))
	if err != nil {
		t.Fatal(err)
	}
	if line, err := in.ReadString('\n'); line != "ready\n" {
		t.Fatal(line, err)
	}
	_ = p.Signal(syscall.SIGTERM)
	for syscall.Kill(shell, 0) == nil && !isZombie(shell) {
		<-time.After(time.Millisecond)
	}
	_ = p.Kill()
	_, _ = p.Wait()
	_ = r.SetReadDeadline(time.Now().Add(20 * time.Second)) // EOF comes when the last writer has exited
	if _, err := io.Copy(io.Discard, in); err != nil {
		t.Errorf("the command's child is still running: %v", err)
	}
}

// The supervisor cannot catch SIGSTOP, so the watchdog must terminate the command.
func TestSupervisorFrozen(t *testing.T) {
	t.Parallel()
	const lease = 10 * time.Second
	for name, script := range map[string]string{
		"exits on TERM": `echo $$ $SUPERVISE_TEST_LEASE; while :; do sleep 0.01; done`,
		"own group":     inOwnGroup(`trap "" TERM; echo $$ $SUPERVISE_TEST_LEASE; while :; do sleep 0.01; done`),
		"ignores TERM":  `trap "" TERM; echo $$ $SUPERVISE_TEST_LEASE; while :; do sleep 0.01; done`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, w, err := os.Pipe()
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			attr := &os.ProcAttr{Files: []*os.File{nil, w, os.Stderr}, Env: append(os.Environ(), roleEnv+"=supervisor", leaseEnv+"="+lease.String())}
			p, err := os.StartProcess(os.Args[0], []string{os.Args[0], script}, attr)
			w.Close()
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = p.Kill() }()
			var pid int
			var end int64
			if _, err := fmt.Fscan(r, &pid, &end); err != nil {
				t.Fatal(err)
			}
			if err := p.Signal(syscall.SIGSTOP); err != nil {
				t.Fatal(err)
			}
			endsWithin(t, pid, time.Unix(0, end), lease)
			<-time.After(time.Until(time.Unix(0, end).Add(lease / 10)))
			if err := p.Signal(syscall.SIGCONT); err != nil {
				t.Fatal(err)
			}
			if state, err := p.Wait(); err != nil || state.ExitCode() != lostCode {
				t.Errorf("the supervisor exited with %v, %v; want code %d for a lost lock", state, err, lostCode)
			}
		})
	}
}

// endsWithin waits for a process to exit and fails if it outlives the lease. The client-side deadline
// is a tenth of the lease before the real expiry.
func endsWithin(t *testing.T, pid int, safeEnd time.Time, lease time.Duration) {
	t.Helper()
	for syscall.Kill(pid, 0) == nil && !isZombie(pid) {
		if late := time.Since(safeEnd.Add(lease / 10)); late > 0 {
			t.Fatalf("the command is still running %v after the lease expired", late)
		}
		<-time.After(time.Millisecond)
	}
}

// A blocked log (a terminal stopped with Ctrl-S, or a full pipe) must not delay termination.
func TestBlockedLog(t *testing.T) {
	t.Parallel()
	const lease = 10 * time.Second
	unblock := make(chan struct{})
	lock, end := newFakeLock(lease/2), time.Now().Add(lease/2) // half of it has passed
	tr := startWith(t, lock, Command{Lease: lease, KillAfter: time.Minute, Log: func(string, ...any) { <-unblock }},
		`trap "" TERM; echo $$; while :; do sleep 0.01; done`)
	defer tr.finish()
	defer close(unblock)
	pid, err := strconv.Atoi(tr.line())
	if err != nil {
		t.Fatal(err)
	}
	endsWithin(t, pid, end, lease)
}

// The whole group is stopped until after the last deadline that the watchdog has read. The lock was
// renewed meanwhile, so the command continues, and so does its background process.
func TestWatchdogStoppedWithItsGroup(t *testing.T) {
	t.Setenv(roleEnv, "watchdog")
	const lease = 4 * time.Second
	lock := newFakeLock(time.Minute)
	tr := startWith(t, lock, Command{Lease: lease, KillAfter: time.Second, Log: t.Logf, Leash: []string{os.Args[0]}}, `sleep 1000 & trap 'echo $!; exit 6' CONT; echo $$; kill -STOP 0; while :; do sleep 0.01; done`)
	pid, err := strconv.Atoi(tr.line())
	if err != nil {
		t.Fatal(err)
	}
	group, err := syscall.Getpgid(pid)
	if err != nil {
		t.Fatal(err)
	}
	for begin := time.Now(); time.Since(begin) < lease*5/4; <-time.After(lease / 20) {
		lock.renew(lease)
	}
	lock.renew(time.Minute)
	if err := syscall.Kill(-group, syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	left, err := strconv.Atoi(tr.line())
	if err != nil {
		t.Fatal(err)
	}
	if got := tr.finish(); got.Code != 6 || got.Lost {
		t.Errorf("%+v", got)
	}
	if isZombie(left) || syscall.Kill(left, syscall.SIGKILL) != nil {
		t.Error("the command's background process was killed")
	}
}

// timeout(1) and interactive shells leave the process group in which they were started.
func TestCommandInAGroupOfItsOwn(t *testing.T) {
	t.Setenv(roleEnv, "watchdog")
	lock := newFakeLock(time.Minute)
	tr := startWith(t, lock, Command{Lease: time.Minute, KillAfter: 2 * time.Second, Log: t.Logf, Leash: []string{os.Args[0]}},
		inOwnGroup(`trap "echo term" TERM; echo ready; while :; do sleep 0.01; done`))
	tr.expect("ready")
	close(lock.lost)
	tr.expect("term")
	if got := tr.finish(); !got.Lost || got.Code != 137 || got.Remains {
		t.Errorf("%+v", got)
	}
}

// On a busy machine, the timeout of a write can pass before the write begins.
func TestLateWriteReachesTheWatchdog(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	wd := &watchdog{stdin: w}
	err = wd.write(0, msgHeld, 1)
	w.Close()
	if got, _ := io.ReadAll(r); err != nil || string(got) != "held 1\n" {
		t.Errorf("the watchdog read %q: %v", got, err)
	}
}

//go:build integration

package shapes

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/testutil/pty"
)

const (
	// The job has at least 5 s of this lease left when holdfast learns of a break, so it gets the whole killAfter.
	lease     = 9 * time.Second
	killAfter = 4 * time.Second

	// runningTime makes the job's processes older than any that could still be detaching themselves.
	runningTime = 700 * time.Millisecond
	// reactionTime is how long the tasks outlast the ending. A slower holdfast can only make a fault go unnoticed.
	reactionTime = 700 * time.Millisecond
	// patience bounds each wait.
	patience = 30 * time.Second
	// sameStopWindow is how close together the manual says that two signals count as one.
	sameStopWindow = 500 * time.Millisecond
)

// A trial is one run of a shape. testdata/roles.py describes its directory.
type trial struct {
	*testing.T
	*bench
	shape  shape
	ending ending

	dir, key string
	holdfast *exec.Cmd
	exited   chan struct{}
	window   *os.File // the terminal, if the ending needs one

	// sparedUntil is the earliest time at which the manual allows holdfast to signal more processes, or the same ones
	// again. A busy machine can keep the job running for that long. It is zero if the ending has no such time.
	sparedUntil time.Time
	freedAt     time.Time // when the rival got the key
}

// run returns the faults that a user would notice.
func (t *trial) run() (faults []fault) {
	t.start()
	t.await("the job's start", func() bool { return len(t.events("began-")) >= t.shape.parts })
	time.Sleep(runningTime)

	rival := make(chan fault, 1)
	go func() { rival <- t.runRival() }()
	t.end()
	time.Sleep(reactionTime + t.shape.slowness)
	t.write("finish", "")

	if f := <-rival; f != "" {
		faults = append(faults, f)
	}
	if slices.Contains(faults, keyStays) {
		return faults
	}
	<-t.exited
	return append(faults, t.judge()...)
}

func (t *trial) start() {
	dir, err := os.MkdirTemp("", "shape") // t.TempDir is too long for a socket's path, and closed to other users
	t.check(err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	t.check(os.Chmod(dir, 0o755))
	t.dir = dir
	t.key = t.Name()
	t.write("work", "")
	t.write("log", "")

	args := []string{"--default-signal", t.program, "lock", t.key, "--lease", lease.String(), "--kill-after", killAfter.String()}
	if t.ending.once() {
		args = append(args, "--once", "1m")
	}
	args = slices.Concat(args, t.shape.flags(), []string{"--", cmp.Or(t.shape.shell, "sh"), "-c", t.shape.script})
	t.holdfast = exec.Command("env", args...)
	t.holdfast.Dir = t.dir
	t.holdfast.Env = append(slices.Clone(t.environ), "TRIAL="+t.dir)
	t.holdfast.SysProcAttr = &syscall.SysProcAttr{Setsid: true}

	output, err := os.Create(filepath.Join(t.dir, "output"))
	t.check(err)
	defer output.Close()
	t.holdfast.Stdout = output
	t.holdfast.Stderr = output
	if t.ending.typed() {
		t.onTerminal()
	}
	if t.shape.prepare != nil {
		t.shape.prepare(t)
	}

	t.check(t.holdfast.Start())
	t.exited = make(chan struct{})
	go func() {
		defer close(t.exited)
		_ = t.holdfast.Wait()
	}()
	t.Cleanup(t.cleanUp)
}

// onTerminal runs holdfast below a shell that keeps the terminal open, so that no hangup ends the job's processes.
func (t *trial) onTerminal() {
	window, tty := pty.Open(t)
	t.window = window
	go func() { _, _ = io.Copy(io.Discard, window) }()

	const shell = `trap : INT; "$@"; echo $? >"$TRIAL/code"; until [ -e "$TRIAL/hangup" ]; do sleep 0.1; done`
	t.holdfast.Args = slices.Concat([]string{"env", "--default-signal", "sh", "-c", shell, "sh"}, t.holdfast.Args[2:])
	t.holdfast.Stdin = tty
	t.holdfast.Stdout = tty
	t.holdfast.SysProcAttr.Setctty = true
}

func (t *trial) end() {
	process := t.holdfast.Process
	began := time.Now()
	switch t.ending {
	case success:
		t.write("end", "0")
	case failure:
		t.write("end", "1")
	case sigterm, sigtermOnce:
		t.check(process.Signal(syscall.SIGTERM))
	case sigtermTwice:
		t.check(process.Signal(syscall.SIGTERM))
		time.Sleep(30 * time.Millisecond) // so that the kernel does not merge them
		_ = process.Signal(syscall.SIGTERM)
		if time.Since(began) > sameStopWindow/2 {
			t.sparedUntil = began.Add(sameStopWindow)
		}
	case ctrlC, ctrlCOnce:
		_, err := t.window.WriteString("\x03")
		t.check(err)
	case lockLost:
		t.sparedUntil = began.Add(killAfter / 2)
		t.check(t.command("break", "--graceful", t.key).Run())
		t.await("the termination", func() bool { return strings.Contains(t.read("output"), "terminating the command") })
	case masterKilled:
		pid, err := strconv.Atoi(strings.Fields(t.read("master"))[0])
		t.check(err)
		t.check(syscall.Kill(pid, syscall.SIGKILL))
	case holdfastKilled:
		t.sparedUntil = began.Add(lease / 6 / 2)
		t.check(process.Kill())
	}
}

// runRival waits for the key, and then looks for work that goes on.
func (t *trial) runRival() fault {
	lock, err := t.rivals.Acquire(context.Background(), t.key, client.WithWait(patience))
	if err != nil {
		return keyStays
	}
	defer lock.Release(context.Background())
	t.freedAt = time.Now()

	work, err := os.Open(filepath.Join(t.dir, "work"))
	if err != nil {
		t.Error(err)
		return ""
	}
	defer work.Close()
	busy := syscall.Flock(int(work.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil

	if t.ending.typed() {
		for end := time.Now().Add(patience); t.read("code") == "" && time.Now().Before(end); {
			time.Sleep(20 * time.Millisecond)
		}
		_ = os.WriteFile(filepath.Join(t.dir, "hangup"), nil, 0o600)
	}
	if busy || (t.shape.isBusy != nil && t.shape.isBusy(t)) {
		return overlap
	}
	return ""
}

// judge returns the faults that show once holdfast has exited.
func (t *trial) judge() (faults []fault) {
	time.Sleep(200 * time.Millisecond) // an overlapping task is not also a lost one
	add := func(f fault, happened bool) {
		if happened {
			faults = append(faults, f)
		}
	}
	unfinished := func(name string) bool { return len(t.events("began-"+name)) > len(t.events("finished-"+name)) }
	wasStopped := slices.Contains(stops, t.ending)

	wasSpared := func(at time.Time) bool { return t.sparedUntil.IsZero() || at.Before(t.sparedUntil) }
	secondSignalAt, err := strconv.ParseInt(t.read("second-signal"), 10, 64)
	hadSecondSignal := err == nil

	// A killed holdfast leaves the job only a sixth of the lease.
	tasksMayFinish := t.ending == success || (wasStopped && t.ending != holdfastKilled && wasSpared(t.freedAt))
	add(lostTask, (tasksMayFinish && unfinished("task")) || (t.ending == success && unfinished("step")))
	add(secondSignal, hadSecondSignal && wasSpared(time.Unix(0, secondSignalAt)))
	add(nextStep, wasStopped && len(t.events("next-step")) > 0)
	add(killedService, slices.ContainsFunc(t.events("began-service"), func(pid int) bool { return !isAlive(pid) }))

	if t.ending.once() {
		recorded := t.command("query", t.key+".holdfast-once").Run() == nil
		add(falseSuccess, recorded)
	}
	return faults
}

// events returns the PIDs in the log's lines with the given prefix.
func (t *trial) events(prefix string) (pids []int) {
	for line := range strings.Lines(t.read("log")) {
		var event string
		var pid int
		if _, err := fmt.Sscan(line, &event, &pid); err == nil && strings.HasPrefix(event, prefix) {
			pids = append(pids, pid)
		}
	}
	return pids
}

func isAlive(pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err == nil && !strings.Contains(string(stat), ") Z ")
}

// cleanUp kills what is left of the job. A process can start another until it is killed.
func (t *trial) cleanUp() {
	if t.Failed() {
		t.Logf("log:\n%s\noutput:\n%s", t.read("log"), t.read("output"))
	}

	t.await("the end of the job's processes", func() bool { return t.killAll() == 0 })
	<-t.exited
}

// killAll kills whatever runs in the trial's directory or has it in its environment, and returns the number of processes.
func (t *trial) killAll() (count int) {
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, process := range processes {
		directory, _ := os.Readlink(process + "/cwd")
		environ, _ := os.ReadFile(process + "/environ")
		if strings.HasPrefix(directory+"/", t.dir+"/") || strings.Contains(string(environ), "TRIAL="+t.dir+"\x00") {
			pid, _ := strconv.Atoi(filepath.Base(process))
			_ = syscall.Kill(pid, syscall.SIGKILL)
			count++
		}
	}
	return count
}

func (t *trial) command(args ...string) *exec.Cmd {
	cmd := exec.Command(t.program, args...)
	cmd.Env = t.environ
	return cmd
}

func (t *trial) await(what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("gave up waiting for %s", what)
		}
	}
}

func (t *trial) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(t.dir, name))
	return string(text)
}

func (t *trial) write(name, text string) {
	t.Helper()
	t.check(os.WriteFile(filepath.Join(t.dir, name), []byte(text), 0o666))
}

func (t *trial) check(err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

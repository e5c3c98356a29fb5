package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// processes are the server processes of one system. They are killed when this program exits, even if it
// crashes (Pdeathsig).
type processes struct {
	dir    string // working directory, holds the logs
	list   []*exec.Cmd
	exited []chan struct{}
}

// start runs a program with its output in the file NAME.log.
func (p *processes) start(name string, argv ...string) error {
	log, err := os.Create(filepath.Join(p.dir, name+".log"))
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = p.dir, log, log
	// The hosts of a delayed network are not on loopback. An older holdfast ignores the variables, but would reject the flags.
	cmd.Env = append(cmd.Environ(), "HOLDFAST_INSECURE=true", "HOLDFAST_JOIN_ONLY=false")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", name, err)
	}
	exited := make(chan struct{})
	go func() {
		_ = cmd.Wait()
		close(exited)
	}()
	p.list, p.exited = append(p.list, cmd), append(p.exited, exited)
	return nil
}

// stop sends SIGTERM to all processes and kills those that have not exited after 10 s.
func (p *processes) stop() {
	for _, cmd := range p.list {
		_ = cmd.Process.Signal(syscall.SIGTERM)
	}
	deadline := time.After(10 * time.Second)
	for i, cmd := range p.list {
		select {
		case <-p.exited[i]:
		case <-deadline:
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
			<-p.exited[i]
			deadline = time.After(0)
		}
	}
	p.list, p.exited = nil, nil
}

// kill sends SIGKILL to process i and waits until it has exited.
func (p *processes) kill(i int) {
	_ = p.list[i].Process.Kill()
	<-p.exited[i]
}

// restart runs process i, which has exited, again.
func (p *processes) restart(i int) error {
	if err := p.start(nodeName(i)+"-restarted", p.list[i].Args...); err != nil {
		return err
	}
	last := len(p.list) - 1
	p.list[i], p.exited[i] = p.list[last], p.exited[last]
	p.list, p.exited = p.list[:last], p.exited[:last]
	return nil
}

// peakMiB returns the most memory that process i has had resident, or 0 if it has exited.
func (p *processes) peakMiB(i int) (mib float64) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.list[i].Process.Pid))
	_, kib, _ := strings.Cut(string(status), "VmHWM:")
	_, _ = fmt.Sscan(kib, &mib)
	return mib / 1024
}

// cpu returns the CPU time that all threads of process i have used. It reads the process's CPU-time
// clock (clock_getcpuclockid), which counts nanoseconds, whereas /proc/PID/stat counts 10 ms ticks.
func (p *processes) cpu(i int) (time.Duration, error) {
	const schedClock = 2 // CPUCLOCK_SCHED
	var ts unix.Timespec
	if err := unix.ClockGettime(int32(^p.list[i].Process.Pid<<3|schedClock), &ts); err != nil {
		return 0, errors.Join(p.checkAlive(), fmt.Errorf("read the CPU time of a server: %w", err))
	}
	return time.Duration(ts.Nano()), nil
}

// settle waits, for at most limit, until the processes together use less than a fifth of a core. Work
// that one measurement leaves behind, such as a snapshot, would otherwise count against the next.
func (p *processes) settle(ctx context.Context, limit time.Duration) {
	const step = 50 * time.Millisecond
	total := func() (sum time.Duration) {
		for i := range p.list {
			used, _ := p.cpu(i) // the next measurement reports a process that has exited
			sum += used
		}
		return sum
	}
	for end := time.Now().Add(limit); time.Now().Before(end); {
		before := total()
		if pause(ctx, step) != nil || total()-before < step/5 {
			return
		}
	}
}

// checkPortFree returns an error if a process listens on the port. It would be measured instead of ours.
func checkPortFree(port int) error {
	probe, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return fmt.Errorf("%w: stop the process that uses the port, or choose another -base-port", err)
	}
	return probe.Close()
}

// checkAlive returns an error if any of the processes has exited.
func (p *processes) checkAlive() error {
	for i, cmd := range p.list {
		select {
		case <-p.exited[i]:
			return fmt.Errorf("%s exited: %v; its output is in %s", filepath.Base(cmd.Path), cmd.ProcessState, p.dir)
		default:
		}
	}
	return nil
}

// startTimeout is how long a system may take to start.
const startTimeout = time.Minute

// eventually retries try until it succeeds, a process exits or startTimeout expires.
func (p *processes) eventually(ctx context.Context, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		once, stop := context.WithTimeout(ctx, 3*time.Second)
		err := try(once)
		stop()
		if err == nil {
			return nil
		}
		if err := p.checkAlive(); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return errors.Join(err, fmt.Errorf("timed out after %v; the servers' output is in %s", startTimeout, p.dir))
		case <-time.After(100 * time.Millisecond):
		}
	}
}

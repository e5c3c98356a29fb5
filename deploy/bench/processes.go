package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"
)

// processes are the server processes of one system. They are killed when this program exits, even if it
// crashes (Pdeathsig).
type processes struct {
	dir    string   // working directory, holds the logs
	env    []string // added to this program's environment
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
	cmd.Env = append(os.Environ(), p.env...)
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

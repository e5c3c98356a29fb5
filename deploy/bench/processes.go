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

// processes are the servers of one system. They end with this program however it ends.
type processes struct {
	dir  string   // for their logs
	env  []string // beyond this program's
	list []*exec.Cmd
	gone []chan struct{}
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
	gone := make(chan struct{})
	go func() {
		_ = cmd.Wait()
		close(gone)
	}()
	p.list, p.gone = append(p.list, cmd), append(p.gone, gone)
	return nil
}

// stop ends all of them, in good order if they do so in time.
func (p *processes) stop() {
	for _, cmd := range p.list {
		_ = cmd.Process.Signal(syscall.SIGTERM)
	}
	late := time.After(10 * time.Second)
	for i, cmd := range p.list {
		select {
		case <-p.gone[i]:
		case <-late:
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
			<-p.gone[i]
			late = time.After(0)
		}
	}
	p.list, p.gone = nil, nil
}

// dead tells whether one of them has ended.
func (p *processes) dead() error {
	for i, cmd := range p.list {
		select {
		case <-p.gone[i]:
			return fmt.Errorf("%s has ended: %v; its output is in %s", filepath.Base(cmd.Path), cmd.ProcessState, p.dir)
		default:
		}
	}
	return nil
}

// patience is how long systems may take to start.
const patience = time.Minute

// eventually repeats try until it succeeds or a process is dead.
func (p *processes) eventually(ctx context.Context, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		once, stop := context.WithTimeout(ctx, 3*time.Second)
		err := try(once)
		stop()
		if err == nil {
			return nil
		}
		if gone := p.dead(); gone != nil {
			return gone
		}
		select {
		case <-ctx.Done():
			return errors.Join(err, fmt.Errorf("not within %v; the servers' output is in %s", patience, p.dir))
		case <-time.After(100 * time.Millisecond):
		}
	}
}

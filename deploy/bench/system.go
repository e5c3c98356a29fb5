package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/bench"
)

// system is one of those compared.
type system interface {
	// start runs its servers, on loopback and from this port on.
	start(ctx context.Context, p *processes, port int) error
	// callers makes a caller for each worker, and what ends them.
	callers(ctx context.Context, workers int) (locker func(int) bench.Locker, done func(), err error)
}

// entry is a system on the list.
type entry struct {
	name    string
	path    string   // of its program
	version []string // arguments that make it print its version
	queues  bool     // whether one can wait for a key that another has
	system
}

// running is a system whose servers are up.
type running struct {
	entry
	processes
	release string
	locker  func(int) bench.Locker
	done    func() // ends the callers
}

func (r *running) stop() {
	if r.done != nil {
		r.done()
	}
	r.processes.stop()
}

// launch starts a system, waits until it grants a lock, and makes its callers.
func launch(ctx context.Context, e entry, dir string, port, workers int) (*running, error) {
	r := &running{entry: e}
	r.dir = filepath.Join(dir, e.name)
	if err := os.MkdirAll(r.dir, 0o755); err != nil {
		return nil, err
	}
	if e.version != nil {
		r.release = release(ctx, e)
	}
	// Whoever has the port would be measured instead.
	taken, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return nil, fmt.Errorf("%s: %w: end what uses it, or choose another -base-port", e.name, err)
	}
	_ = taken.Close()
	err = e.start(ctx, &r.processes, port)
	if err == nil {
		err = r.eventually(ctx, func(ctx context.Context) error {
			locker, done, err := e.callers(ctx, 1)
			if err != nil {
				return err
			}
			defer done()
			unlock, err := locker(0).Lock(ctx, "first")
			if err != nil {
				return err
			}
			return unlock(ctx)
		})
	}
	if err == nil {
		r.locker, r.done, err = e.callers(ctx, workers)
	}
	if err != nil {
		r.stop()
		return nil, fmt.Errorf("%s: %w", e.name, err)
	}
	return r, nil
}

var number = regexp.MustCompile(`\d+\.\d+\.\d+`)

// release asks a program for its version.
func release(ctx context.Context, e entry) string {
	out, _ := exec.CommandContext(ctx, e.path, e.version...).CombinedOutput()
	return number.FindString(string(out))
}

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

// system is a lock service under comparison.
type system interface {
	// start runs the servers on loopback, using ports from port upward.
	start(ctx context.Context, p *processes, port int) error
	// callers connects the clients. It returns a Locker for each worker and a function that closes
	// them.
	callers(ctx context.Context, workers int) (locker func(int) bench.Locker, done func(), err error)
	// connections describes how many connections callers opens, for the report.
	connections() string
}

// entry describes a system and how to run it.
type entry struct {
	name    string
	path    string   // of the server binary
	version []string // arguments that make it print its version
	queues  bool     // whether a client can wait for a held key
	system
}

// running is a system whose servers are up.
type running struct {
	entry
	processes
	release string
	locker  func(int) bench.Locker
	done    func() // closes the clients
}

func (r *running) stop() {
	if r.done != nil {
		r.done()
	}
	r.processes.stop()
}

// launch starts a system, waits until it grants a lock, and connects its clients.
func launch(ctx context.Context, e entry, dir string, port, workers int) (*running, error) {
	r := &running{entry: e}
	r.dir = filepath.Join(dir, e.name)
	if err := os.MkdirAll(r.dir, 0o755); err != nil {
		return nil, err
	}
	if e.version != nil {
		r.release = release(ctx, e)
	}
	// Check that the port is free. Otherwise the process that listens on it would be measured instead.
	probe, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return nil, fmt.Errorf("%s: %w: stop the process that uses the port, or choose another -base-port", e.name, err)
	}
	_ = probe.Close()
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

var versionPattern = regexp.MustCompile(`\d+\.\d+\.\d+`)

// release returns the version that the system's binary reports.
func release(ctx context.Context, e entry) string {
	out, _ := exec.CommandContext(ctx, e.path, e.version...).CombinedOutput()
	return versionPattern.FindString(string(out))
}

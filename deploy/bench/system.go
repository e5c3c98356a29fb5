package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"syscall"

	"github.com/holdfast-lock/holdfast/internal/bench"
)

// members is the number of servers in a replicated system.
const members = 3

// system is a lock service under comparison.
type system interface {
	// start runs the servers, in the order of their hosts.
	start(ctx context.Context, d *deployment) error
	// leads reports whether server i is the leader.
	leads(ctx context.Context, d *deployment, i int) bool
	// connect opens one connection to server i.
	connect(ctx context.Context, d *deployment, i int) (connection, error)
	// libraries returns the Go libraries for the part "libraries".
	libraries() []library
}

// replicated is a system that survives the loss of its leader.
type replicated interface {
	// connectAll returns the system's usual client, configured with the addresses of all servers.
	connectAll(ctx context.Context, d *deployment) (*libraryConn, error)
}

// elected is a system whose elections can be counted.
type elected interface {
	// term returns the Raft term of server i.
	term(ctx context.Context, d *deployment, i int) (float64, error)
}

// entry describes a system and the parts of the comparison that include it.
type entry struct {
	id      string // for -systems
	name    string
	path    string   // of the server binary
	version []string // arguments that make it print its version; nil for holdfast
	queues  bool     // whether a client can wait for a held key
	jit     bool     // whether it needs a long warm-up after it starts
	parts   []string
	prefix  []string // of each server's command line
	system
}

var versionPattern = regexp.MustCompile(`\d+\.\d+\.\d+`)

// release returns the version that the system's binary reports.
func (e entry) release(ctx context.Context) string {
	out, _ := exec.CommandContext(ctx, e.path, e.version...).CombinedOutput()
	return versionPattern.FindString(string(out))
}

// deployment is a system whose servers are up.
type deployment struct {
	entry
	processes
	*network
	port int
}

// deploy starts a system with an empty data directory and waits until it has a leader.
func deploy(ctx context.Context, e entry, s *setup, n *network) (*deployment, error) {
	if err := errors.Join(os.MkdirAll(s.dir, 0o755), checkPortFree(s.port)); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(s.dir, e.id+"-")
	if err != nil {
		return nil, err
	}
	d := &deployment{entry: e, processes: processes{dir: dir}, network: n, port: s.port}
	if err = e.start(ctx, d); err == nil {
		_, err = d.leader(ctx)
	}
	if err != nil {
		d.stop()
		return nil, err
	}
	return d, nil
}

// remove kills the servers, deletes their data and flushes the file system, so that nothing of this
// system still runs or writes during the next one's turn.
func (d *deployment) remove() {
	for i := range d.list {
		d.kill(i)
	}
	_ = os.RemoveAll(d.dir)
	syscall.Sync()
}

// portOf returns a port of server i: the client port for offset 0, and others for 1 to 9.
func (d *deployment) portOf(i, offset int) int { return d.port + 10*i + offset }

func (d *deployment) addr(i, offset int) string {
	return net.JoinHostPort(d.servers[i].ip, strconv.Itoa(d.portOf(i, offset)))
}

func (d *deployment) clientAddrs() (all []string) {
	for i := range d.list {
		all = append(all, d.addr(i, 0))
	}
	return all
}

// startServer runs server i on its host.
func (d *deployment) startServer(i int, argv ...string) error {
	return d.servers[i].do(func() error { return d.processes.start(nodeName(i), slices.Concat(d.prefix, argv)...) })
}

// leader waits until a server leads, and returns its index.
func (d *deployment) leader(ctx context.Context) (leader int, err error) {
	err = d.eventually(ctx, func(ctx context.Context) error {
		for leader = range d.list {
			if d.leads(ctx, d, leader) {
				return nil
			}
		}
		return fmt.Errorf("%s has no leader", d.name)
	})
	return leader, err
}

// lockOnce acquires and releases a key.
func lockOnce(ctx context.Context, l bench.Locker, key string) error {
	unlock, err := l.Lock(ctx, key)
	if err != nil {
		return err
	}
	return unlock(ctx)
}

package drill

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// Node is one node: its name in the stop and start commands, and its client address.
type Node struct {
	Name    string `json:"name"`
	Addr    string `json:"addr"`
	Version string `json:"version,omitempty"` // of its program, if known
}

// machine is the network and the shell of a drill. Tests in virtual time replace it.
type machine struct {
	connect func(ctx context.Context, addr string) (net.Conn, error)
	options []client.Option
	shell   func(ctx context.Context, command string) (output []byte, err error)
}

// observer probes the nodes through their client ports, and opens the drill's clients.
type observer struct {
	nodes    []Node
	machine  *machine
	secret   string
	timeout  time.Duration // Config.Patience
	interval time.Duration // between polls
	hasLed   []atomic.Bool // by node, in any poll
}

// open opens a client with the given label.
func (o *observer) open(ctx context.Context, label string, opts ...client.Option) (*client.Client, error) {
	return o.connect(ctx, append(opts, client.WithLabel(label))...)
}

func (o *observer) connect(ctx context.Context, opts ...client.Option) (*client.Client, error) {
	var endpoints []string
	for _, n := range o.nodes {
		endpoints = append(endpoints, n.Addr)
	}
	return client.Open(ctx, endpoints, slices.Concat(o.machine.options, opts)...)
}

// poll probes all nodes concurrently.
func (o *observer) poll(ctx context.Context) []observation {
	seen := make([]observation, len(o.nodes))
	var wg sync.WaitGroup
	for i, n := range o.nodes {
		wg.Go(func() {
			seen[i] = o.probe(ctx, n.Addr)
			if seen[i].leads() {
				o.hasLed[i].Store(true)
			}
		})
	}
	wg.Wait()
	return seen
}

// neverLed names the nodes that no poll has seen leading.
func (o *observer) neverLed() (names []string) {
	for i, n := range o.nodes {
		if !o.hasLed[i].Load() {
			names = append(names, n.Name)
		}
	}
	return names
}

// until polls until done returns true, and returns the last poll. what names the awaited condition in the
// *unhealthyError that it returns after limit.
func (o *observer) until(ctx context.Context, limit time.Duration, what string, done func([]observation) bool) ([]observation, error) {
	deadline := time.Now().Add(limit)
	for {
		seen := o.poll(ctx)
		switch {
		case ctx.Err() != nil: // first, because a cancelled probe makes its node look down
			return seen, ctx.Err()
		case done(seen):
			return seen, nil
		case time.Now().After(deadline):
			return seen, o.timedOut(limit, what, seen)
		}
		sleep.For(ctx, o.interval)
	}
}

func (o *observer) timedOut(limit time.Duration, what string, seen []observation) error {
	return &unhealthyError{fmt.Sprintf("timed out after %v waiting for %s: %s", limit, what, o.describeAll(seen))}
}

// unhealthyError reports that the cluster did not recover.
type unhealthyError struct{ text string }

func (e *unhealthyError) Error() string { return e.text }

func (o *observer) describe(at int, seen observation) string {
	return fmt.Sprintf("%s at %s %v", o.nodes[at].Name, o.nodes[at].Addr, seen.state)
}

func (o *observer) describeAll(seen []observation) string {
	var parts []string
	for at := range seen {
		parts = append(parts, o.describe(at, seen[at]))
	}
	return strings.Join(parts, ", ")
}

// waitHealthy waits until one node is the leader and all others are followers.
func (o *observer) waitHealthy(ctx context.Context) ([]observation, error) {
	return o.until(ctx, o.timeout, "all nodes to follow one leader", healthy)
}

func anyLeads(seen []observation) bool { return slices.ContainsFunc(seen, observation.leads) }

// healthy reports whether exactly one node leads, and all others know a leader.
func healthy(seen []observation) bool {
	leaders := 0
	for _, one := range seen {
		if !one.hasLeader() {
			return false
		}
		if one.leads() {
			leaders++
		}
	}
	return leaders == 1
}

// checkCluster returns an error if the nodes belong to different clusters, or to one with another name than the
// wanted one, which may be empty.
func (o *observer) checkCluster(seen []observation, wanted string) error {
	first := slices.IndexFunc(seen, func(one observation) bool { return one.clusterID != "" })
	for at, one := range seen {
		switch {
		case one.clusterID == "": // the node has not named its cluster
		case wanted != "" && one.cluster != wanted:
			return fmt.Errorf("%w: %s belongs to cluster %q, but --cluster-name (HOLDFAST_CLUSTER_NAME) is %q: correct it or --nodes",
				client.ErrWrongCluster, o.nodes[at].Addr, one.cluster, wanted)
		case one.clusterID != seen[first].clusterID:
			return fmt.Errorf("%w: %s and %s belong to different clusters: correct --nodes",
				client.ErrWrongCluster, o.nodes[first].Addr, o.nodes[at].Addr)
		}
	}
	return nil
}

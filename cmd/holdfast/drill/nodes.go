package drill

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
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

// fleet observes the cluster through its client ports.
type fleet struct {
	nodes    []Node
	machine  *machine
	secret   string
	timeout  time.Duration // Config.Patience
	interval time.Duration // between polls
}

// open opens a client with the given label.
func (f *fleet) open(ctx context.Context, label string, opts ...client.Option) (*client.Client, error) {
	var endpoints []string
	for _, n := range f.nodes {
		endpoints = append(endpoints, n.Addr)
	}
	opts = append(opts, client.WithLabel(label))
	return client.Open(ctx, endpoints, slices.Concat(f.machine.options, opts)...)
}

// poll probes all nodes concurrently.
func (f *fleet) poll(ctx context.Context) []observation {
	seen := make([]observation, len(f.nodes))
	var wg sync.WaitGroup
	for i, n := range f.nodes {
		wg.Go(func() { seen[i] = f.probe(ctx, n.Addr) })
	}
	wg.Wait()
	return seen
}

// until polls until done returns true, and returns the last poll. what names the awaited condition in the
// *unhealthyError that it returns after limit.
func (f *fleet) until(ctx context.Context, limit time.Duration, what string, done func([]observation) bool) ([]observation, error) {
	deadline := time.Now().Add(limit)
	for {
		seen := f.poll(ctx)
		switch {
		case ctx.Err() != nil: // first, because a cancelled probe makes its node look down
			return seen, ctx.Err()
		case done(seen):
			return seen, nil
		case time.Now().After(deadline):
			return seen, f.timedOut(limit, what, seen)
		}
		sleep.For(ctx, f.interval)
	}
}

func (f *fleet) timedOut(limit time.Duration, what string, seen []observation) error {
	return &unhealthyError{fmt.Sprintf("timed out after %v waiting for %s: %s", limit, what, f.describeAll(seen))}
}

// unhealthyError reports that the cluster did not recover.
type unhealthyError struct{ text string }

func (e *unhealthyError) Error() string { return e.text }

func (f *fleet) describe(at int, seen observation) string {
	return fmt.Sprintf("%s at %s %v", f.nodes[at].Name, f.nodes[at].Addr, seen.state)
}

func (f *fleet) describeAll(seen []observation) string {
	var parts []string
	for at := range seen {
		parts = append(parts, f.describe(at, seen[at]))
	}
	return strings.Join(parts, ", ")
}

// waitHealthy waits until one node is the leader and all others are followers.
func (f *fleet) waitHealthy(ctx context.Context) ([]observation, error) {
	return f.until(ctx, f.timeout, "all nodes to follow one leader", healthy)
}

func anyLeads(seen []observation) bool { return slices.ContainsFunc(seen, observation.leads) }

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
func (f *fleet) checkCluster(seen []observation, wanted string) error {
	first := slices.IndexFunc(seen, func(o observation) bool { return o.clusterID != "" })
	for at, one := range seen {
		switch {
		case one.clusterID == "":
		case wanted != "" && one.cluster != wanted:
			return fmt.Errorf("%w: %s belongs to cluster %q, but --cluster-name (HOLDFAST_CLUSTER_NAME) is %q: correct it or --nodes",
				client.ErrWrongCluster, f.nodes[at].Addr, one.cluster, wanted)
		case one.clusterID != seen[first].clusterID:
			return fmt.Errorf("%w: %s and %s belong to different clusters: correct --nodes",
				client.ErrWrongCluster, f.nodes[first].Addr, f.nodes[at].Addr)
		}
	}
	return nil
}

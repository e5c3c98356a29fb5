package peers

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
)

// maxReportedMembers keeps a report of EverMembers small enough for a probe.
const maxReportedMembers = 256

// EverMembers is the set of node IDs that have been in a committed configuration of this cluster, as far as this node
// knows. It is kept in memory and in the data directory. The set only grows, so the nodes agree in whatever order they
// merge their sets.
type EverMembers struct {
	store   *storage.Store
	listed  map[string]string // the peer list, by node ID
	unsaved chan struct{}

	mu    sync.Mutex
	nodes map[string]bool // guarded by mu
}

// LoadEverMembers reads the set from the data directory. listed is the peer list, by node ID.
func LoadEverMembers(store *storage.Store, listed map[string]string, log *slog.Logger) (*EverMembers, error) {
	saved, err := store.LoadEverMembers()
	if errors.Is(err, fs.ErrPermission) { // the file is intact, and may be the only record
		return nil, err
	}
	if err != nil {
		log.Warn("the former members are unknown until a peer reports them", "error", err)
	}

	e := &EverMembers{store: store, listed: listed, unsaved: make(chan struct{}, 1), nodes: map[string]bool{}}
	for _, node := range saved {
		e.nodes[node] = true
	}
	return e, nil
}

// Contains reports whether the node ID is a member, or has been one.
func (e *EverMembers) Contains(node string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.nodes[node]
}

// Merge adds node IDs. It does not wait for the disk, because probes and raft's FSM goroutine call it.
func (e *EverMembers) Merge(nodes ...string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, node := range nodes {
		if !e.nodes[node] && serverid.ValidName(node) {
			e.nodes[node] = true
			wake(e.unsaved)
		}
	}
}

// NoteConfiguration adds the servers of a committed configuration.
func (e *EverMembers) NoteConfiguration(conf raft.Configuration) {
	for _, s := range conf.Servers {
		e.Merge(serverid.NodeOf(s.ID))
	}
}

// Report returns the node IDs for the answer to a probe. If there are too many, it returns those in the peer list,
// because no other node can join without an operator.
func (e *EverMembers) Report() []string {
	nodes := e.sorted()
	if len(nodes) > maxReportedMembers {
		return slices.DeleteFunc(nodes, func(node string) bool { return e.listed[node] == "" })
	}
	return nodes
}

func (e *EverMembers) sorted() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Sorted(maps.Keys(e.nodes))
}

// Run saves each change until ctx ends.
func (e *EverMembers) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-e.unsaved:
		}

		if err := e.store.SaveEverMembers(e.sorted()); err != nil {
			return // the store has failed the node
		}
	}
}

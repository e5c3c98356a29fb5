// Package holdfasttest runs a real holdfast node inside a test, so that code that takes locks needs no mock and no
// cluster.
//
//	func TestReport(t *testing.T) {
//		node := holdfasttest.Start(t)
//		cl := node.Client(t) // or pass node.Endpoints() to the code under test
//		...
//		err := node.Break("report") // the holder loses its lock
//	}
//
// Each node is a cluster of its own, named "dev", with free ports on 127.0.0.1 and a temporary data directory, so
// tests can run in parallel. It runs on Linux and macOS, in real time: do not use it inside testing/synctest.
//
// Import this package only from tests, because it links the whole server.
package holdfasttest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/clienthook"
)

// Node is a running single-node cluster. It is safe for concurrent use.
type Node struct {
	local *node.Local
	close func() error

	mu      sync.Mutex
	clients []*client.Client // from Client, until their tests end
}

// Start starts a node, and closes it when the test ends. The node is ready when Start returns.
func Start(t testing.TB) *Node {
	t.Helper()
	n, err := Open(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	return n
}

// Open is [Start] for TestMain and examples, which have no [testing.TB]. The caller must call [Node.Close]. ctx
// limits only the start.
func Open(ctx context.Context) (*Node, error) {
	dir, err := os.MkdirTemp("", "holdfasttest-")
	if err != nil {
		return nil, fmt.Errorf("holdfasttest: create the data directory: %w", err)
	}
	cfg := node.Config{Cluster: node.LocalDefaults(), FrontEnd: frontend.DefaultConfig()}
	log := slog.New(slog.DiscardHandler)
	cfg.Cluster.DataDir, cfg.Cluster.Logger, cfg.FrontEnd.Logger, cfg.Admin.Logger = dir, log, log, log
	local, err := node.StartLocal(ctx, cfg)
	if err != nil {
		return nil, fmt.Errorf("holdfasttest: start the node: %w", errors.Join(err, os.RemoveAll(dir)))
	}
	return &Node{local: local, close: sync.OnceValue(func() error {
		var failure error
		select {
		case failure = <-local.Failed():
		default:
		}
		if err := errors.Join(failure, local.Kill(), os.RemoveAll(dir)); err != nil {
			return fmt.Errorf("holdfasttest: close the node: %w", err)
		}
		return nil
	})}, nil
}

// Endpoints returns the client addresses, for [client.Open] or HOLDFAST_ENDPOINTS.
func (n *Node) Endpoints() []string { return []string{n.local.ClientAddr} }

// AdminAddr returns the host:port of the admin API, for HOLDFAST_ADMIN_ENDPOINTS.
func (n *Node) AdminAddr() string { return n.local.AdminAddr }

// HTTPAddr returns the host:port of the HTTP API for locks.
func (n *Node) HTTPAddr() string { return n.local.HTTPAddr }

// Client opens a client of the node, and closes it when the test ends. Unlike other clients, it learns of a
// [Node.Break] at once.
func (n *Node) Client(t testing.TB, opts ...client.Option) *client.Client {
	t.Helper()
	cl, err := client.Open(t.Context(), n.Endpoints(), opts...)
	if err != nil {
		t.Fatalf("holdfasttest: open a client: %v", err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.clients = append(n.clients, cl)
	t.Cleanup(func() {
		cl.Close()
		n.mu.Lock()
		defer n.mu.Unlock()
		n.clients = slices.DeleteFunc(n.clients, func(other *client.Client) bool { return other == cl })
	})
	return cl
}

// Break makes all current holders of key lose their locks, as if their leases had expired. Waiters are then granted
// the key, and keep it. If the key has no holder, the error matches [client.ErrNotHeld].
//
// A lock that a client from [Node.Client] has acquired is lost when Break returns: [client.Lock.Lost] is closed. Any
// other holder finds out as in production, at its next renewal or its release. Until then it is a stale holder, with
// which a test can check fencing.
func (n *Node) Break(key string) error {
	ctx := context.Background()
	broken := 0
	for _, g := range n.local.Cluster.Table().Holders(key, 0, fsm.MaxHolders).Grants {
		_, err := n.local.FrontEnd.Break(ctx, key, g.Token, "an unnamed operator")
		if errors.Is(err, frontend.ErrNotHeld) { // it has just ended by itself
			continue
		}
		if err == nil {
			err = n.notify(ctx, g.Token)
		}
		if err != nil {
			return fmt.Errorf("holdfasttest: break %q: %w", key, err)
		}
		broken++
	}
	if broken == 0 {
		return fmt.Errorf("holdfasttest: break %q: %w; wait until the code under test holds the key", key, client.ErrNotHeld)
	}
	return nil
}

// notify renews the lock of a broken grant, if one of the node's own clients holds it, so that it learns of its loss.
func (n *Node) notify(ctx context.Context, token uint64) error {
	n.mu.Lock()
	clients := slices.Clone(n.clients)
	n.mu.Unlock()
	for _, cl := range clients {
		if lock := clienthook.HeldLock(cl, token).(*client.Lock); lock != nil {
			if err := lock.Keep(ctx); lock.Err() == nil {
				return fmt.Errorf("notify the holder: %w", err)
			}
		}
	}
	return nil
}

// Close stops the node as a crash would, and removes its data. Call it during a test to see how the code under test
// handles an outage. It reports a failure of the node's storage. Further calls return the same result.
func (n *Node) Close() error { return n.close() }

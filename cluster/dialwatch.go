package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/internal/problem"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// dialWatch makes the dials of a quorum.DialCheck to one voter. Its result is only reported: readiness, elections and
// planned stops ignore it.
type dialWatch struct {
	peer peers.Peer

	mu    sync.Mutex
	check quorum.DialCheck // guarded by mu
}

// run dials the voter until ctx ends, and logs when it becomes undialable and when that ends.
func (w *dialWatch) run(ctx context.Context, stream *transport.Stream, log *slog.Logger) {
	log = log.With("peer", w.peer.ID, "addr", w.peer.Addr)
	warned := false
	for sleep.For(ctx, w.current().Pause()) {
		if !w.current().PeerRuns(time.Now()) {
			continue
		}

		err := w.dial(ctx, stream)
		switch {
		case !warned && w.failure() != nil:
			warned = true
			log.Warn("cannot dial a running peer, so the next leader change may fail", "reason", peers.ShortErr(err))
		case warned && err == nil:
			warned = false
			log.Info("can dial the peer again")
		}
	}
}

// dial sends a probe, which takes a new connection through DNS, TCP, TLS and the peer handshake.
func (w *dialWatch) dial(ctx context.Context, stream *transport.Stream) error {
	ctx, cancel := context.WithTimeout(ctx, quorum.DialTimeout)
	defer cancel()
	_, err := stream.Probe(ctx, w.peer.ID, w.peer.Addr)

	w.mu.Lock()
	defer w.mu.Unlock()
	w.check.Dialed(time.Now(), err)
	return err
}

// heard records that the voter has sent or answered a ping.
func (w *dialWatch) heard() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.check.Heard(time.Now())
}

// current returns a copy of the check's state.
func (w *dialWatch) current() *quorum.DialCheck {
	w.mu.Lock()
	defer w.mu.Unlock()
	return new(w.check)
}

// failure returns why the voter is undialable, or nil.
func (w *dialWatch) failure() error { return w.current().Failure(time.Now()) }

// dialProblems returns one problem that names all the voters that a node cannot dial, or none.
func dialProblems(node string, watches []*dialWatch) []problem.Problem {
	var undialable []string
	for _, w := range watches {
		if err := w.failure(); err != nil {
			undialable = append(undialable, fmt.Sprintf("%s at %s (%s)", w.peer.ID, w.peer.Addr, peers.ShortErr(err)))
		}
	}
	if len(undialable) == 0 {
		return nil
	}

	slices.Sort(undialable)
	text := fmt.Sprintf("node %s cannot dial %s, so the next leader change may fail: "+
		"check firewalls, DNS and peer certificates before you restart any node", node, strings.Join(undialable, " or "))
	return []problem.Problem{{Kind: problem.Undialable, Text: text}}
}

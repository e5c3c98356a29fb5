package peers

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// DialWatch makes the dials of a quorum.DialCheck to one voter. Its result is only reported: readiness, elections and
// planned stops ignore it.
type DialWatch struct {
	peer Peer

	mu    sync.Mutex
	check quorum.DialCheck // guarded by mu
}

// NewDialWatch returns the watch for one voter.
func NewDialWatch(peer Peer) *DialWatch { return &DialWatch{peer: peer} }

// Run dials the voter until ctx ends, and logs when it becomes undialable and when that ends.
func (w *DialWatch) Run(ctx context.Context, stream *transport.Stream, log *slog.Logger) {
	log = log.With("peer", w.peer.ID, "addr", w.peer.Addr)
	warned := false
	for sleep.For(ctx, w.current().Pause()) {
		if !w.current().PeerRuns(time.Now()) {
			continue
		}

		err := w.dial(ctx, stream)
		switch {
		case !warned && w.Failure() != nil:
			warned = true
			log.Warn("cannot dial a running peer, so the next leader change may fail", "reason", ShortErr(err))
		case warned && err == nil:
			warned = false
			log.Info("can dial the peer again")
		}
	}
}

// dial sends a probe, which takes a new connection through DNS, TCP, TLS and the peer handshake.
func (w *DialWatch) dial(ctx context.Context, stream *transport.Stream) error {
	ctx, cancel := context.WithTimeout(ctx, quorum.DialTimeout)
	defer cancel()
	_, err := stream.Probe(ctx, w.peer.ID, w.peer.Addr)

	w.mu.Lock()
	defer w.mu.Unlock()
	w.check.Dialed(time.Now(), err)
	return err
}

// Heard records that the voter has sent or answered a ping.
func (w *DialWatch) Heard() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.check.Heard(time.Now())
}

// current returns a copy of the check's state.
func (w *DialWatch) current() *quorum.DialCheck {
	w.mu.Lock()
	defer w.mu.Unlock()
	return new(w.check)
}

// Failure returns why the voter is undialable, or nil.
func (w *DialWatch) Failure() error { return w.current().Failure(time.Now()) }

// DialProblems returns one problem that names all the voters that a node cannot dial, or none.
func DialProblems(node string, watches []*DialWatch) []problem.Problem {
	var undialable []string
	for _, w := range watches {
		if err := w.Failure(); err != nil {
			undialable = append(undialable, fmt.Sprintf("%s at %s (%s)", w.peer.ID, w.peer.Addr, ShortErr(err)))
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

package client

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// The backoff that wire/PROTOCOL.md recommends.
const (
	firstBackoff    = 20 * time.Millisecond
	electionBackoff = 100 * time.Millisecond
	electionTime    = 2 * time.Second
	maxBackoff      = 400 * time.Millisecond
)

// shed closes each connection to addr after half a second, as an overloaded node does, for the given time.
func (w *network) shed(addr string, d time.Duration) {
	for end := time.After(d); ; {
		select {
		case p := <-w.nodes[addr].accept:
			time.AfterFunc(500*time.Millisecond, func() { _ = p.conn.Close() })
		case <-end:
			return
		}
	}
}

func TestOpenOutlastsAnOverload(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		opening := w.opening()
		w.shed("a:1", 3*transportTimeout)
		go w.leader("a:1").serve((*peer).alive)
		if cl := <-opening; cl != nil {
			cl.Close()
		}
	})
}

// When a fleet starts, a client's TLS handshakes may time out at every node for a while.
func TestOpenOutlastsTimeoutsOnlyWithTLS(t *testing.T) {
	silent := WithDialer(func(context.Context, string, string) (net.Conn, error) {
		conn, _ := net.Pipe()
		return conn, nil
	})
	for want, options := range map[time.Duration][]Option{
		transportTimeout: {silent},
		maxOverloadTime:  {silent, WithTLS(&tls.Config{})},
	} {
		bubble(t, func(t *testing.T) {
			_, took, err := newNetwork(t).timeOpen("a:1,b:1", options...)
			if !errors.Is(err, ErrUnavailable) || took != want {
				t.Errorf("%v after %v, want %v", err, took, want)
			}
		})
	}
}

// The leader's advertised address turns into a proxy that closes every connection, while an endpoint still leads to it.
func TestFleetLeavesABrokenRoute(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "named:1", "follower:1", "other:1")
		w.set("other:1", func(n *node) { n.blackHole = true })
		opening := w.opening()
		view := func(p *peer, probe wire.Request, node uint64, role uint8) {
			p.reply(wire.Reply{Op: wire.OpView, Owner: probe.Owner, Epoch: 1, Node: node, SpreadMS: 100, Version: 2, Role: role, Text: []byte("named:1")})
		}
		go w.next("follower:1").serve(func(p *peer, r wire.Request) { view(p, r, 2, 0) })
		p := w.next("named:1")
		view(p, p.expect(wire.OpPing), 1, wire.RoleLeader)
		p.pong(p.expect(wire.OpPing))
		cl := <-opening
		defer cl.Close()
		_ = p.conn.Close()
		cl.Submit("k", WithWait(time.Hour), WithRetry())
		w.shed("named:1", 5*time.Second)
		before := w.dialled("other:1")
		if w.shed("named:1", 10*time.Second); w.dialled("other:1") == before {
			t.Error("the other endpoint is never dialed")
		}
	})
}

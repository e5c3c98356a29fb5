package client

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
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

// Without the spread, the client would make a hundred attempts.
func TestFleetDialsOneAddressAtATime(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1", "b:1")
		w.set("b:1", func(n *node) { n.blackHole = true })
		opening := w.opening()
		p := w.next("a:1")
		p.reply(wire.Reply{Op: wire.OpView, Owner: p.expect(wire.OpPing).Owner, Epoch: 1, Node: 1, SpreadMS: 2000, Version: 2, Role: wire.RoleLeader})
		p.pong(p.expect(wire.OpPing))
		cl := <-opening
		defer cl.Close()
		w.set("b:1", func(n *node) { n.blackHole = false })
		_ = p.conn.Close()
		synctest.Wait()

		cl.Submit("k", WithWait(time.Hour))
		go w.shed("b:1", time.Minute)
		w.shed("a:1", time.Minute)
		if a, b := w.dialled("a:1"), w.dialled("b:1"); a+b > 3+int(time.Minute/maxSpread) || min(a, b) < 2 {
			t.Errorf("%d and %d attempts in a minute", a, b)
		}
	})
}

func TestFleetReturnsGraduallyAfterLosingAllNodes(t *testing.T) {
	for _, nodes := range [][]string{{"a:1"}, {"a:1", "b:1"}} {
		const clients = 60
		early := 0
		for range clients {
			bubble(t, func(t *testing.T) {
				w := newNetwork(t, nodes...)
				opening := w.opening()
				var peers []*peer
				for i, name := range nodes {
					p := w.next(name)
					p.reply(wire.Reply{Op: wire.OpView, Owner: p.expect(wire.OpPing).Owner, Epoch: 1, Node: uint64(i + 1), SpreadMS: 2000, Version: 2, Role: wire.RoleLeader * uint8(1-i)})
					peers = append(peers, p)
				}
				peers[0].pong(peers[0].expect(wire.OpPing))
				cl := <-opening
				defer cl.Close()
				synctest.Wait()
				for _, p := range peers {
					_ = p.conn.Close()
				}
				synctest.Wait()
				cl.Submit("k", WithWait(time.Hour))
				time.Sleep(4 * maxSpread)
				if slices.ContainsFunc(nodes, func(name string) bool { return w.dialled(name) > 1 }) {
					early++
				}
			})
		}
		if early == 0 || (early == clients) != (len(nodes) == 1) { // one lost session says nothing about the fleet
			t.Errorf("after losing %v, %d of %d clients dialed in the first half of the period", nodes, early, clients)
		}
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

// All clients lose their sessions in the same order, which must not send them all to one node.
func TestReturningFleetIsDividedAmongTheNodes(t *testing.T) {
	const size, now = 3000, time.Minute
	first := map[string]int{}
	for range size {
		c := &Client{addrs: map[target]*addr{}, search: search{running: true}, pacing: pacing{spread: time.Second, returnAt: now}}
		for i, name := range []string{"a:1", "b:1", "c:1"} {
			c.addrs[target{name: name}] = &addr{endpoint: true, next: time.Duration(i) * time.Second}
		}
		c.postponeTurns(now)
		best, _ := c.nextTarget(now)
		first[best.name]++
	}
	if min(first["a:1"], first["b:1"], first["c:1"]) < size/4 {
		t.Errorf("first handshakes: %v", first)
	}
}

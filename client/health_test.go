package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// lead accepts the next connection to addr and completes the handshake as the leader of a term.
func (w *network) lead(addr string, as term) *peer {
	p := w.next(addr)
	probe := p.expect(wire.OpPing)
	p.reply(wire.Reply{Op: wire.OpLeader, Owner: probe.Owner, Epoch: as.epoch, Node: as.node})
	return p
}

func TestOnlyALaterLeaderEndsASilentSession(t *testing.T) {
	for name, tc := range map[string]struct {
		old, other term
		closeAfter time.Duration
	}{
		"later leader":   {term{5, 1}, term{6, 2}, minPingTimeout},
		"second address": {term{5, 1}, term{5, 1}, deadTimeout},
		"elected again":  {term{5, 1}, term{6, 1}, deadTimeout},
		"deposed leader": {term{5, 1}, term{4, 2}, deadTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newNetwork(t, "a:1", "b:1")
				w.set("b:1", func(n *node) { n.blackHole = true })
				opening := w.opening()
				p := w.lead("a:1", tc.old)
				p.pong(p.expect(wire.OpPing))
				cl := <-opening
				defer cl.Close()
				time.Sleep(defaultDialTimeout - pingAfter) // the handshake with b:1 ends before the acquire
				w.set("b:1", func(n *node) { n.blackHole = false })
				time.Sleep(pingAfter)
				synctest.Wait() // the session's check is due at the same instant

				begin, dials := time.Now(), w.dialled("a:1")
				got := acquire(t.Context(), cl, "k", WithWait(MaxWait))
				go p.serve(func(*peer, wire.Request) {})
				go w.lead("b:1", tc.other).serve((*peer).alive)
				wantErr(t, (<-got).err, ErrIndeterminate)
				if took := time.Since(begin); took != pingAfter+tc.closeAfter {
					t.Errorf("the session ended after %v, want %v", took, pingAfter+tc.closeAfter)
				}
				if w.dialled("a:1") != dials {
					t.Error("the silent leader got another connection")
				}
			})
		})
	}
}

// An idle session at the leader's second address must not keep the client from looking for the next leader.
func TestLeaderWithTwoAddressesGoesSilent(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w, first := newNetwork(t, "a:1", "b:1", "c:1"), term{5, 1}
		blackHole := func(addr string, on bool) { w.set(addr, func(n *node) { n.blackHole = on }) }
		blackHole("b:1", true)
		blackHole("c:1", true)
		opening := w.opening()
		p := w.lead("a:1", first)
		p.pong(p.expect(wire.OpPing))
		cl := <-opening
		defer cl.Close()
		synctest.Wait()
		blackHole("b:1", false)

		got := acquire(t.Context(), cl, "k", WithWait(MaxWait))
		p.expect(wire.OpAcquire)
		late := p.expect(wire.OpPing)
		go w.lead("b:1", first).serve(func(*peer, wire.Request) {})
		synctest.Wait()
		blackHole("c:1", false)
		p.pong(late)
		go p.serve(func(*peer, wire.Request) {})

		silent := time.Now()
		go w.lead("c:1", term{6, 2}).serve((*peer).alive)
		wantErr(t, (<-got).err, ErrIndeterminate)
		if took := time.Since(silent); took > pingAfter+maxPingTimeout {
			t.Errorf("the waiter noticed after %v", took)
		}
	})
}

// The only endpoint may be a load balancer, which leads to the next leader.
func TestSoleEndpointIsDialledAtOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		begin := time.Now()
		acquire(t.Context(), cl, "k")
		go p.serve(func(*peer, wire.Request) {})
		go w.leader("a:1").serve((*peer).alive)
		if took := time.Since(begin); took != pingAfter+minPingTimeout {
			t.Errorf("the endpoint was dialled after %v", took)
		}
	})
}

// A follower that is busy with an election gets no handshakes on top of that.
func TestFollowerGetsMoreTimeThanALeader(t *testing.T) {
	follower := session{standby: true, term: term{node: 1}}
	leader := session{term: term{epoch: 5, node: 1}}
	if follower.pingTimeout() != followerPingTimeout || leader.pingTimeout() != minPingTimeout {
		t.Errorf("a follower gets %v, and a leader %v", follower.pingTimeout(), leader.pingTimeout())
	}
}

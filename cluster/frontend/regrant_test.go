package frontend

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/relay"
	"github.com/holdfast-lock/holdfast/wire"
)

func regrant(owner, token uint64) wire.Request {
	return wire.Request{Op: wire.OpRegrant, Owner: owner, Token: token, LeaseMS: 10_000, Text: []byte("k")}
}

// acquireAsGateway takes "k" for a minute, and returns the token.
func (p *peer) acquireAsGateway() uint64 {
	req := acquireExt(1, "k", 1, 0)
	req.Value = []byte(relay.ValuePrefix + "a")
	p.send(req)
	return p.next(wire.OpGranted, 1).Token
}

// withEntriesInflight runs f with the requests of one key in the same entry, or with each in an entry of its own.
func withEntriesInflight(t *testing.T, f func(b *harness, commit func(*peer, ...wire.Request))) {
	for _, inflight := range []int{1, 4} {
		inBubble(t, func(c *Config) { c.MaxEntriesInflight = inflight }, func(b *harness) {
			f(b, func(p *peer, requests ...wire.Request) {
				b.log.Set(true, nil)
				p.send(keep(99, "other", 1, 1)) // with one entry in flight, the requests collect behind this one
				for _, r := range requests {
					time.Sleep(2 * renewalInterval)
					p.send(r)
				}
				time.Sleep(2 * renewalInterval)

				for b.log.Held() > 0 {
					b.log.Step()
					time.Sleep(2 * renewalInterval)
					synctest.Wait()
				}
				b.log.Set(false, nil)
				p.next(wire.OpNotHeld, 99)
			})
		})
	}
}

func TestRegrantChangesOnlyTheToken(t *testing.T) {
	inBubble(t, func(c *Config) { c.MaxGrants = 1 }, func(b *harness) {
		p, waiter := b.dial2(), b.dial2()
		old := p.acquireAsGateway()
		before, _ := b.table.Lookup("k")
		waiter.send(acquire(1, "k", 30, 5), watchFor(2, "k", 0, 0))
		page, _ := waiter.nextPage(2)
		waiter.send(watchFor(3, "k", page.HoldersVersion, time.Hour))

		p.send(regrant(2, old))
		token := p.next(wire.OpGranted, 2).Token
		after, _ := b.table.Lookup("k")
		want := before
		want.Token, want.Lease, want.Deadline = token, after.Lease, after.Deadline
		if after != want || token <= old || after.Deadline < before.Deadline || neverRenewed(&after) {
			t.Errorf("%+v has become %+v", before, after)
		}
		if _, holders := waiter.nextPage(3); len(holders) != 1 || holders[0].Token != token {
			t.Errorf("the watcher got %+v", holders)
		}

		p.send(release(3, "k", old), regrant(4, old))
		p.next(wire.OpNotHeld, 3)
		p.next(wire.OpNotHeld, 4)
		waiter.wantNoReply()
		p.send(release(5, "k", token))
		p.next(wire.OpReleased, 5)

		native := waiter.next(wire.OpAcquired, 1).Token
		p.send(regrant(6, native))
		p.next(wire.OpNotHeld, 6)
	})
}

func TestRegrantRevivesNoLock(t *testing.T) {
	withEntriesInflight(t, func(b *harness, commit func(*peer, ...wire.Request)) {
		p := b.dial2()
		token := p.acquireAsGateway()
		commit(p, release(2, "k", token), regrant(3, token))
		p.next(wire.OpReleased, 2)
		p.next(wire.OpNotHeld, 3)
		if g, held := b.table.Lookup("k"); held {
			t.Errorf("the key is held by %+v", g)
		}
	})
}

func TestSuccessorKeepsEveryAcknowledgedRenewal(t *testing.T) {
	withEntriesInflight(t, func(b *harness, commit func(*peer, ...wire.Request)) {
		p := b.dial2()
		token := p.acquireAsGateway()
		commit(p, regrant(2, token), keep(3, "k", token, 200), regrant(4, token))
		successor := p.next(wire.OpGranted, 2).Token

		lease := 59 * time.Second
		if b.srv.cfg.MaxEntriesInflight == 1 {
			lease = 200 * time.Second
			p.next(wire.OpKept, 3)
			if shared := p.next(wire.OpGranted, 4).Token; shared != successor {
				t.Errorf("one entry has the successors %d and %d", successor, shared)
			}
		} else {
			p.next(wire.OpNotHeld, 3)
			p.next(wire.OpNotHeld, 4)
		}

		if g, _ := b.table.Lookup("k"); g.Token != successor || g.Lease < lease || b.log.ops(fsm.KindGrant) != 2 {
			t.Errorf("after %d grants, the key is held by %+v", b.log.ops(fsm.KindGrant), g)
		}
	})
}

// The leader repeats its own releases of orphans after a rejected entry. That of a regrant is not one of them.
func TestRejectedRegrantLeavesTheGrant(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		token := p.acquireAsGateway()
		b.log.Set(false, fsm.ErrNotExecuted)
		p.send(regrant(2, token))
		p.next(wire.OpMoved, 2)
		b.log.Set(false, nil)

		time.Sleep(time.Second)
		p.send(regrant(3, token))
		p.next(wire.OpGranted, 3)
	})
}

func TestRegrantNeedsTheHoldersIdentity(t *testing.T) {
	const rules = matrixRules + `  other:
    secrets: SECRET(other)
    acquire: [shared/]
`
	withRules(t, rules, nil, func(b *harness, _ *rulesFile) {
		holder, other := b.dialAs("billing"), b.dialAs("other")
		req := acquireExt(1, "shared/x", 1, 0)
		req.Value = []byte(relay.ValuePrefix + "a")
		holder.send(req)
		req = regrant(2, holder.next(wire.OpGranted, 1).Token)
		req.Text = []byte("shared/x")

		other.send(req)
		other.next(wire.OpRefused, 2)
		holder.send(req)
		holder.next(wire.OpGranted, 2)
		if g, _ := b.table.Lookup("shared/x"); g.Identity != "billing" {
			t.Errorf("the successor belongs to %q", g.Identity)
		}
	})
}

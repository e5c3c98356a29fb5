package frontend

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

func watchFor(owner uint64, key string, version uint64, wait time.Duration) wire.Request {
	return wire.Request{Op: wire.OpHolders, Owner: owner, Text: []byte(key), HoldersVersion: version, WaitMS: uint32(wait.Milliseconds())}
}

func (p *peer) nextPage(owner uint64) (wire.Reply, []wire.Holder) {
	p.t.Helper()
	r := p.next(wire.OpPage, owner)
	holders, err := wire.ParsePage(r.Text)
	if err != nil {
		p.t.Fatal(err)
	}
	return r, holders
}

func TestWatch(t *testing.T) {
	inBubble(t, func(c *Config) { c.MaxWatchers = 1 }, func(b *harness) {
		p, watcher := b.dial2(), b.dial2()
		watcher.send(watchFor(1, "k", 0, time.Hour))
		free, _ := watcher.nextPage(1)

		watcher.send(watchFor(2, "k", free.HoldersVersion, time.Hour), watchFor(3, "k", free.HoldersVersion, time.Hour))
		watcher.next(wire.OpBusy, 3)
		req := acquireExt(1, "k", 1, 0)
		req.Value = []byte("db1:5432")
		p.send(req)
		token := p.next(wire.OpGranted, 1).Token
		held, holders := watcher.nextPage(2)
		if want := (wire.Holder{Token: token, Owner: 1, Limit: 1, RemainingMS: 60_000, LeaseMS: 60_000, Label: "web", Value: "db1:5432",
			LeaseVersion: holders[0].LeaseVersion}); len(holders) != 1 || holders[0] != want {
			t.Fatalf("got %+v, want %+v", holders, want)
		}

		start := time.Now()
		watcher.send(watchFor(4, "k", held.HoldersVersion, 3*time.Second))
		p.send(keep(2, "k", token, 60), acquire(3, "k", 30, 1)) // neither changes the holders
		if r, _ := watcher.nextPage(4); r.HoldersVersion != held.HoldersVersion || r.Waiters != 1 || time.Since(start) != 3*time.Second {
			t.Fatalf("after %v: %+v", time.Since(start), r)
		}

		watcher.send(watchFor(5, "k", held.HoldersVersion, time.Hour), wire.Request{Op: wire.OpCancel, Owner: 5})
		watcher.next(wire.OpTimeout, 5)
		watcher.send(watchFor(6, "k", held.HoldersVersion, time.Hour))
		b.srv.Follow()
		watcher.next(wire.OpMoved, 6)
	})
}

func TestHoldersArePaged(t *testing.T) {
	for _, value := range []string{"", strings.Repeat("\x01", wire.MaxValueLen)} {
		inBubble(t, nil, func(b *harness) {
			const n = 400
			p := b.dial2()
			var tokens []uint64
			for i := range uint64(n) {
				req := acquireExt(i, "k", wire.Unlimited, 0)
				req.Value = []byte(value)
				p.send(req)
				tokens = append(tokens, p.next(wire.OpGranted, i).Token)
			}
			for req := watchFor(1, "k", 0, 0); ; {
				p.send(req)
				r, holders := p.nextPage(1)
				for _, h := range holders {
					if h.Token != tokens[0] || h.Value != value || r.Holders != n {
						t.Fatalf("got %+v of %d, want token %d", h, r.Holders, tokens[0])
					}
					tokens = tokens[1:]
				}
				if req.Token = r.Token; r.Token == 0 {
					break
				}
			}
			if len(tokens) != 0 {
				t.Fatalf("%d holders were not listed", len(tokens))
			}
		})
	}
}

// Watchers that do not read cost a bounded buffer, and then see the latest state.
func TestSlowWatchersSkipStates(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		const n = 10_000
		p, slow := b.dial2(), b.dialNoRead()
		reqs := []wire.Request{{Op: wire.OpHello, Version: wire.Version2}}
		for i := range uint64(n) {
			reqs = append(reqs, watchFor(i+1, "k", b.table.Holders("k", 0, 0).Version, time.Hour))
		}
		slow.send(reqs...)
		req := acquireExt(1, "k", 2, 0)
		req.Value = []byte(strings.Repeat("v", wire.MaxValueLen))
		p.send(req)
		p.send(acquireExt(2, "k", 2, 0))
		synctest.Wait()
		if unread := b.srv.replyBudget.bytes.Load(); unread > maxPageBacklog+wire.MaxReplyLen2 {
			t.Fatalf("%d bytes are buffered", unread)
		}
		go slow.read()
		slow.next(wire.OpWelcome, 0)
		var last wire.Reply
		for i := range uint64(n) {
			last = slow.next(wire.OpPage, i+1)
		}
		if last.Holders != 2 {
			t.Fatalf("the last watcher saw %d holders", last.Holders)
		}
	})
}

package client

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// page answers a holders request with one reader for each token.
func (p *peer) page(w wire.Request, version, next uint64, tokens ...uint64) {
	p.t.Helper()
	var holders []wire.Holder
	for _, token := range tokens {
		holders = append(holders, wire.Holder{Token: token, Limit: wire.Unlimited, Value: "v", RemainingMS: 1000})
	}
	text, _ := wire.AppendPage(nil, holders)
	p.reply(wire.Reply{Op: wire.OpPage, Owner: w.Owner, HoldersVersion: version, Token: next, Waiters: 4, Text: text})
}

func readers(version uint64, tokens ...uint64) Holders {
	h := Holders{Version: version, Waiters: 4}
	for _, token := range tokens {
		h.List = append(h.List, Holder{Token: token, Shared: true, Value: "v", Remaining: time.Second})
	}
	return h
}

func TestHoldersFollowsPages(t *testing.T) {
	for _, c := range []struct {
		versions []uint64 // of each pair of pages
		want     uint64
	}{{[]uint64{5, 5}, 5}, {[]uint64{5, 6, 6, 6}, 6}, {[]uint64{1, 2, 3, 4, 5, 6}, 0}} {
		bubble(t, func(t *testing.T) {
			cl, p, _ := openExact(t)
			var got Holders
			done := background(func() (err error) { got, err = cl.Holders(t.Context(), "k"); return err })
			for i := 0; i < len(c.versions); i += 2 {
				first := p.expect(wire.OpHolders)
				p.page(first, c.versions[i], 2, 1, 2)
				second := p.expect(wire.OpHolders)
				p.page(second, c.versions[i+1], 0, 3)
				if first.Token != 0 || second.Token != 2 || first.WaitMS+second.WaitMS != 0 {
					t.Errorf("%+v, then %+v", first, second)
				}
			}
			if err := <-done; err != nil || !reflect.DeepEqual(got, readers(c.want, 1, 2, 3)) {
				t.Errorf("%+v, %v", got, err)
			}
		})
	}
}

// watching runs a Watch. The channel of states is closed before the error is sent.
func watching(ctx context.Context, cl *Client) (<-chan Holders, <-chan error) {
	states := make(chan Holders)
	return states, background(func() (last error) {
		defer close(states)
		for h, err := range cl.Watch(ctx, "k") {
			if last = err; err == nil {
				states <- h
			}
		}
		return last
	})
}

func TestWatch(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p, w := openExact(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		states, done := watching(ctx, cl)
		want := func(h Holders) {
			t.Helper()
			if got := <-states; !reflect.DeepEqual(got, h) {
				t.Fatalf("got %+v, want %+v", got, h)
			}
		}
		p.page(p.expect(wire.OpHolders), 5, 0)
		want(readers(5))

		poll := p.expect(wire.OpHolders)
		if poll.HoldersVersion != 5 || milliseconds(poll.WaitMS) != watchWait {
			t.Errorf("%+v", poll)
		}
		p.expectQuiet(watchWait)
		p.page(poll, 5, 0) // unchanged, so not yielded
		p.page(p.expect(wire.OpHolders), 6, 0, 1)
		want(readers(6, 1))

		p.expect(wire.OpHolders)
		w.remove("a:1")
		_ = p.conn.Close()
		time.Sleep(3 * watchWait)
		w.add("a:1")
		p = w.reconnected()
		p.page(p.expect(wire.OpHolders), 7, 0, 2)
		want(readers(7, 2))

		poll = p.expect(wire.OpHolders)
		cancel()
		if req := p.expect(wire.OpCancel); req.Owner != poll.Owner {
			t.Errorf("%+v", req)
		}
		wantErr(t, <-done, context.Canceled)
	})
}

func TestWatchEnds(t *testing.T) {
	for want, end := range map[error]func(*Client, *peer, wire.Request){
		ErrBusy:   func(_ *Client, p *peer, w wire.Request) { p.reply(wire.Reply{Op: wire.OpBusy, Owner: w.Owner}) },
		ErrClosed: func(cl *Client, _ *peer, _ wire.Request) { cl.Close() },
		ErrRefused: func(_ *Client, p *peer, w wire.Request) {
			p.reply(wire.Reply{Op: wire.OpRefused, Owner: w.Owner, Code: wire.CodeForbidden})
		},
	} {
		bubble(t, func(t *testing.T) {
			cl, p, _ := openExact(t)
			states, done := watching(t.Context(), cl)
			p.page(p.expect(wire.OpHolders), 5, 0)
			<-states
			begin := time.Now()
			end(cl, p, p.expect(wire.OpHolders))
			if wantErr(t, <-done, want); time.Since(begin) > 0 {
				t.Errorf("%v took %v", want, time.Since(begin))
			}
		})
	}
}

func TestWatchersLeaveRoomForLocks(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p, _ := openExact(t, WithSessions(1))
		for range maxWatches {
			watching(t.Context(), cl)
			p.expect(wire.OpHolders)
		}
		if _, done := watching(t.Context(), cl); !errors.Is(<-done, ErrBusy) {
			t.Error("one watcher too many was accepted")
		}
		go func() { _, _ = cl.Holders(t.Context(), "k") }() // has to wait, but blocks nothing else
		synctest.Wait()
		lock := p.mustAcquire(cl, "k", 7)
		go func() { _ = lock.Release(t.Context()) }()
		p.expect(wire.OpRelease)
	})
}

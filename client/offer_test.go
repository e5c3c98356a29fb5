package client

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// slowCaller is the context of an Acquire that is woken by its grant, and then gets no further until goOn is closed.
type slowCaller struct {
	context.Context
	granted atomic.Bool
	goOn    chan struct{}
}

func (s *slowCaller) Err() error {
	if s.granted.Load() {
		<-s.goOn
	}
	return s.Context.Err()
}

// offered is an acquire with a lease of 9 s whose lock is made, and not accepted yet.
type offered struct {
	cl     *Client
	p      *peer
	cancel func()
	slept  atomic.Int64 // as by a suspension
	result func() acquiring
}

func newOffered(t *testing.T) *offered {
	o, clock := new(offered), testClock()
	o.cl, o.p = newNetwork(t, "a:1").open(
		withClock(func() time.Duration { return clock() + time.Duration(o.slept.Load()) }),
		WithHooks(Hooks{Lost: func(l *Lock, why error) { t.Errorf("a lock that nobody has is lost: %v", why) }}))
	ctx := &slowCaller{goOn: make(chan struct{})}
	ctx.Context, o.cancel = context.WithCancel(t.Context())
	got := acquire(ctx, o.cl, "k", WithLease(9*time.Second))
	a := o.p.expect(wire.OpAcquire)
	ctx.granted.Store(true)
	o.p.grant(a, 7)
	if _, locks := o.count(); locks != 1 {
		t.Fatal("no lock was offered")
	}
	o.result = func() acquiring { close(ctx.goOn); return <-got }
	return o
}

// count says what the client has once it has come to rest.
func (o *offered) count() (calls, locks int) {
	synctest.Wait()
	o.cl.lock()
	defer o.cl.unlock()
	return o.cl.open, len(o.cl.locks)
}

func TestOfferThatComesTooLate(t *testing.T) {
	for name, meanwhile := range map[string]func(*offered){
		"the lease runs out":    func(o *offered) { o.p.quiet(8 * time.Second); time.Sleep(time.Second) },
		"the machine has slept": func(o *offered) { o.slept.Store(int64(9 * time.Second)) },
		"the context ends":      func(o *offered) { o.cancel() },
		"the client is closed":  func(o *offered) { go o.cl.Close(); synctest.Wait() },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				o := newOffered(t)
				meanwhile(o)
				wantOnlyIndeterminate(t, o.result().err)
				r := o.p.expect(wire.OpRelease)
				o.p.reply(wire.Reply{Op: wire.OpReleased, Owner: r.Owner})
				if calls, locks := o.count(); r.Token != 7 || calls != 0 || locks != 0 {
					t.Errorf("token %d given back; %d calls and %d locks are left", r.Token, calls, locks)
				}
			})
		})
	}
}

// Nobody renews what nobody has; who comes late, but in time, gets a lock that is renewed at once.
func TestRetractedOfferIsStillDelivered(t *testing.T) {
	bubble(t, func(t *testing.T) {
		o := newOffered(t)
		o.p.quiet(5 * time.Second)
		got, at := o.result(), time.Now()
		if got.err != nil || got.lock.Err() != nil {
			t.Fatalf("%+v", got)
		}
		k := o.p.expect(wire.OpKeep)
		if k.Token != 7 || time.Since(at) > 0 {
			t.Errorf("token %d renewed after %v", k.Token, time.Since(at))
		}
		released := background(func() error { return got.lock.Release(t.Context()) })
		o.p.reply(wire.Reply{Op: wire.OpKept, Owner: k.Owner})
		o.p.reply(wire.Reply{Op: wire.OpReleased, Owner: o.p.expect(wire.OpRelease).Owner})
		if err := <-released; err != nil {
			t.Error(err)
		}
	})
}

// Who names the token of a lock that nobody has yet finds no lock to be lost.
func TestOfferIsNoLockForItsToken(t *testing.T) {
	bubble(t, func(t *testing.T) {
		o := newOffered(t)
		released := background(func() error { return o.cl.ReleaseToken(t.Context(), "k", 7) })
		o.p.reply(wire.Reply{Op: wire.OpReleased, Owner: o.p.expect(wire.OpRelease).Owner})
		if err := <-released; err != nil {
			t.Error(err)
		}
		o.cancel()
		wantOnlyIndeterminate(t, o.result().err)
	})
}

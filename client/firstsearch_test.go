package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// briefWait ends before agreementTimeout does.
const briefWait = 150 * time.Millisecond

// openLazily returns a client that connects on first use.
func (w *network) openLazily(endpoints string, opts ...Option) *Client {
	w.t.Helper()
	cl, _, err := w.timeOpen(endpoints, append(opts, WithLazyConnect())...)
	if err != nil {
		w.t.Fatal(err)
	}
	return cl
}

// slowDown delays each new connection to addr by d.
func (w *network) slowDown(addr string, d time.Duration) {
	w.set(addr, func(n *node) { n.delay = d })
}

// wantNoMoreDials checks that addr is not dialed in the next minute.
func (w *network) wantNoMoreDials(addr string) {
	w.t.Helper()
	synctest.Wait()
	before := w.dialled(addr)
	time.Sleep(time.Minute)
	if n := w.dialled(addr) - before; n != 0 {
		w.t.Errorf("%d more connections to %s", n, addr)
	}
}

// lockWithin acquires and releases a key.
func lockWithin(cl *Client, wait time.Duration) error {
	return cl.Do(context.Background(), "k", func(context.Context) error { return nil }, WithWait(wait))
}

func TestFirstSearchOutlastsItsCalls(t *testing.T) {
	const leader = "10.0.0.1:7420"
	for name, open := range map[string]func(w *network) *Client{
		"endpoint hangs": func(w *network) *Client {
			return w.openLazily(leader + ",hung:1")
		},
		"endpoint has another cluster name": func(w *network) *Client {
			w.runAs("stale:1", staging, obliging)
			return w.openLazily(leader+",hung:1,stale:1", WithClusterName("prod"))
		},
		"slow handshake": func(w *network) *Client {
			w.slowDown(leader, 900*time.Millisecond)
			return w.openLazily(leader)
		},
		"slow lookup": func(w *network) *Client {
			return w.openLazily("n1.test", withDNS(1300*time.Millisecond, map[string]string{"n1.test": "10.0.0.1"}, w.dial))
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newNetwork(t)
				w.run(leader, obliging)
				w.blackHole("hung:1")
				cl := open(w)
				wantErr(t, lockWithin(cl, briefWait), ErrUnavailable)

				time.Sleep(time.Minute)
				if err := lockWithin(cl, briefWait); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// The search ends with the follower's handshake, and the next one dials the leader that the follower has named.
func TestFirstSearchRecordsALateRedirect(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		w.run("leader:1", obliging)
		w.run("follower:1", redirectTo("leader:1"))
		w.slowDown("follower:1", 2*briefWait)
		cl := w.openLazily("follower:1")
		for range 2 {
			_ = lockWithin(cl, briefWait)
			time.Sleep(time.Minute)
		}

		if err := lockWithin(cl, briefWait); err != nil {
			t.Error(err)
		}
	})
}

func TestFirstSearchOfAClusterThatIsDown(t *testing.T) {
	for endpoints, outlastsBy := range map[string]time.Duration{
		"a:1,b:1":           0,
		"a:1,hung:1,slow:1": maxBackoff + time.Second - briefWait, // one of these is always being dialed
	} {
		bubble(t, func(t *testing.T) {
			w := newNetwork(t)
			w.blackHole("hung:1")
			w.run("slow:1", redirectTo(""))
			w.slowDown("slow:1", 770*time.Millisecond)
			cl := w.openLazily(endpoints)
			wantErr(t, lockWithin(cl, briefWait), ErrUnavailable)
			time.Sleep(outlastsBy)
			w.wantNoMoreDials("a:1")

			// The next search still looks for the first leader, so it outlasts its call too.
			w.run("a:1", obliging)
			w.slowDown("a:1", 2*briefWait)
			wantErr(t, lockWithin(cl, briefWait), ErrUnavailable)
			time.Sleep(time.Minute)
			if err := lockWithin(cl, briefWait); err != nil {
				t.Errorf("%s: %v", endpoints, err)
			}
		})
	}
}

func TestFirstSearchEndsAtClose(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		w.blackHole("hung:1")
		cl := w.openLazily("a:1,hung:1")
		wantErr(t, lockWithin(cl, briefWait), ErrUnavailable)

		begin := time.Now()
		cl.Close()
		if took := time.Since(begin); took != 0 {
			t.Errorf("Close took %v", took)
		}
		w.wantNoMoreDials("a:1")
	})
}

func TestFirstSearchEndsAtWrongSettings(t *testing.T) {
	const verdictAt = 500 * time.Millisecond
	for _, code := range []wire.Code{wire.CodeBadSecret, wire.CodeForbidden} {
		for _, wait := range []time.Duration{briefWait, time.Minute} {
			bubble(t, func(t *testing.T) {
				w := newNetwork(t)
				w.run("a:1", refusing(code))
				w.run("b:1", refusing(code))
				w.slowDown("a:1", verdictAt)
				w.slowDown("b:1", 400*time.Millisecond) // its second dial is in progress at the verdict
				verdict := time.After(verdictAt)
				wantErr(t, lockWithin(w.openLazily("a:1,b:1"), wait))

				<-verdict
				w.wantNoMoreDials("a:1")
			})
		}
	}
}

func TestFirstSearchEndsAtARefusedIdentity(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		w.run("a:1", obliging)
		w.runAs("b:1", staging, obliging)
		w.blackHole("hung:1")
		cl := w.openLazily("a:1,b:1,hung:1")
		wantErr(t, lockWithin(cl, briefWait), ErrUnavailable)

		w.remove("a:1")
		time.Sleep(time.Minute)
		if got := cl.Cluster(); got.Name != "" {
			t.Errorf("the idle client has adopted %v", got)
		}
	})
}

func TestLaterSearchEndsWithItsCalls(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		w.run("a:1", obliging)
		cl := w.openLazily("a:1,b:1")
		if err := lockWithin(cl, time.Second); err != nil {
			t.Fatal(err)
		}
		first := cl.Cluster()

		w.runAs("a:1", rebuilt, obliging)
		w.blackHole("b:1")
		disconnect(cl)
		wantErr(t, lockWithin(cl, briefWait), ErrUnavailable)
		time.Sleep(time.Minute)
		if got := cl.Cluster(); got != first {
			t.Errorf("the idle client has adopted %v", got)
		}

		if err := lockWithin(cl, 2*time.Second); err != nil {
			t.Errorf("with the wait that the manual advises after a recovery: %v", err)
		}
	})
}

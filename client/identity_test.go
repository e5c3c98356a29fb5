package client

import (
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

var (
	staging = identity{name: "staging", id: [16]byte{2}}
	rebuilt = identity{name: "prod", id: [16]byte{3}}
	joining = identity{name: "prod"}
)

// obliging answers like a leader that grants everything, with token 7.
func obliging(req wire.Request) wire.Reply {
	return wire.Reply{Op: req.Op, Token: 7}
}

// counting is like obliging, and counts the requests other than hellos and pings.
func counting(n *atomic.Int32) func(wire.Request) wire.Reply {
	return func(req wire.Request) wire.Reply {
		if req.Op != wire.OpHello && req.Op != wire.OpPing {
			n.Add(1)
		}
		return obliging(req)
	}
}

// disconnect ends the client's sessions.
func disconnect(cl *Client) {
	cl.lock()
	for len(cl.sessions) > 0 {
		cl.sessions[0].abort(errNoReply)
	}
	cl.unlock()
	synctest.Wait()
}

func wantText(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("%q lacks %q", err, part)
		}
	}
}

// Each node of a chain redirects to the next, and the last is a leader.
func TestRedirectTargetIdentity(t *testing.T) {
	for name, c := range map[string]struct {
		chain []identity
		want  error
		text  []string
	}{
		"same cluster":            {chain: []identity{prod, prod, prod}},
		"other name":              {[]identity{prod, staging}, ErrWrongCluster, []string{`"prod" (ID 01`, `"staging" (ID 02`}},
		"other ID":                {[]identity{prod, rebuilt}, ErrWrongCluster, []string{"ID 01", "ID 03"}},
		"through another cluster": {[]identity{prod, staging, staging}, ErrWrongCluster, nil},
		"second hop":              {[]identity{prod, prod, staging}, ErrWrongCluster, nil},
		"from a joining node":     {chain: []identity{joining, prod}},
		"joining, other name":     {[]identity{joining, staging}, ErrWrongCluster, []string{`"prod"`, `"staging"`}},
		"through a joining node":  {[]identity{prod, joining, rebuilt}, ErrUnavailable, []string{"not joined"}},
		"pong without an ID":      {[]identity{joining}, ErrUnavailable, []string{"not joined"}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newNetwork(t)
				addrs, last := []string{"a:1", "b:1", "c:1"}, len(c.chain)-1
				for i, id := range c.chain[:last] {
					w.runAs(addrs[i], id, redirectTo(addrs[i+1]))
				}
				var secrets atomic.Int32
				w.runAs(addrs[last], c.chain[last], counting(&secrets))
				_, took, err := w.timeOpen("a:1", WithSecret("s"))
				if !errors.Is(err, c.want) || took > transportTimeout {
					t.Fatalf("%v after %v, want %v", err, took, c.want)
				}
				wantText(t, errors.Join(err, io.EOF), c.text...)
				if isWrongCluster(err) && secrets.Load() > 0 {
					t.Error("the other cluster got the secret")
				}
			})
		})
	}
}

func TestRedirectOnSessionChecksIdentity(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		lock := p.mustAcquire(cl, "held", 7)
		var requests atomic.Int32
		w.runAs("b:1", staging, counting(&requests))
		w.remove("a:1")
		got := acquire(t.Context(), cl, "k")
		p.moved(p.expect(wire.OpAcquire).Owner, "b:1")
		wantErr(t, (<-got).err, ErrUnavailable, ErrWrongCluster)
		if requests.Load() > 0 || !errors.Is(lock.Err(), ErrLost) {
			t.Errorf("the other cluster got %d requests; the lock: %v", requests.Load(), lock.Err())
		}
	})
}

// An address learned long ago is checked again whenever it is dialed.
func TestRememberedAddressIsChecked(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		w.run("a:1", redirectTo("b:1"))
		w.run("b:1", obliging)
		cl, _, err := w.timeOpen("a:1")
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		w.remove("a:1")
		w.runAs("b:1", staging, obliging)
		disconnect(cl)
		_, err = cl.TryAcquire(t.Context(), "k")
		wantErr(t, err, ErrWrongCluster)
	})
}

func TestClusterName(t *testing.T) {
	for name, c := range map[string]struct {
		follower, leader identity
		want             error
	}{
		"right": {prod, prod, nil},
		"wrong": {staging, staging, ErrWrongCluster},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newNetwork(t)
				var secrets atomic.Int32
				w.runAs("a:1", c.follower, redirectTo("b:1"))
				w.runAs("b:1", c.leader, counting(&secrets))
				_, took, err := w.timeOpen("a:1,b:1", WithClusterName("prod"), WithSecret("s"))
				if !errors.Is(err, c.want) || took > 100*time.Millisecond || (secrets.Load() > 0) != (err == nil) {
					t.Errorf("%v after %v; %d secrets sent", err, took, secrets.Load())
				}
			})
		})
	}
}

func TestClusterNameIfKnown(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		w.runAs("a:1", staging, obliging)
		_, _, err := w.timeOpen("a:1", WithClusterNameIfKnown("prod"))
		wantErr(t, err, ErrWrongCluster)
	})
}

// The slower endpoint counts too, whether it is a leader or not.
func TestEndpointsOfTwoClusters(t *testing.T) {
	for _, slow := range []func(wire.Request) wire.Reply{obliging, redirectTo("")} {
		bubble(t, func(t *testing.T) {
			w := newNetwork(t)
			w.runAs("a:1", staging, obliging)
			w.runAs("b:1", prod, slow)
			w.set("b:1", func(n *node) { n.delay = 50 * time.Millisecond })
			_, took, err := w.timeOpen("a:1,b:1")
			wantErr(t, err, ErrUnavailable, ErrWrongCluster)
			wantText(t, err, `a:1 belongs to cluster "staging"`, `b:1 belongs to cluster "prod"`)
			if took > time.Second {
				t.Errorf("took %v", took)
			}
		})
	}
}

// Another cluster takes over one endpoint while the client's own is electing a leader.
func TestReusedEndpointGetsNoRenewal(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		w.run("a:1", obliging)
		w.run("b:1", redirectTo(""))
		cl, _, _ := w.timeOpen("a:1,b:1")
		lock, err := cl.Acquire(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		var requests atomic.Int32
		w.runAs("a:1", staging, counting(&requests))
		w.set("b:1", func(n *node) { n.delay = 50 * time.Millisecond })
		disconnect(cl)
		time.Sleep(8 * time.Second)
		w.run("b:1", obliging)
		time.Sleep(time.Minute)
		if requests.Load() > 0 || lock.Err() != nil {
			t.Errorf("the other cluster got %d requests; the lock: %v", requests.Load(), lock.Err())
		}
	})
}

// A recovered or restored cluster has a new ID and still has the grants.
func TestRecoveredClusterKeepsLocks(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		lock := p.mustAcquire(cl, "held", 7)
		var requests atomic.Int32
		w.runAs("a:1", rebuilt, counting(&requests))
		disconnect(cl)
		if err := errors.Join(lock.Keep(t.Context()), lock.Release(t.Context())); err != nil || requests.Load() != 2 {
			t.Errorf("%v after %d requests", err, requests.Load())
		}
	})
}

func TestReplacedCluster(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		var log strings.Builder
		cl, p := w.open(WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		held, released := p.mustAcquire(cl, "held", 7), p.mustAcquire(cl, "released", 8)
		uncollected := cl.Submit("uncollected")
		p.grant(p.expect(wire.OpAcquire), 9)
		release := background(func() error { return released.Release(t.Context()) })
		p.expect(wire.OpRelease)

		var requests atomic.Int32
		w.runAs("a:1", staging, counting(&requests))
		disconnect(cl)
		wantOnlyIndeterminate(t, <-release)
		_, err := uncollected.Result()
		wantOnlyIndeterminate(t, err)
		wantErr(t, held.Release(t.Context()), ErrNotHeld, ErrLost, ErrWrongCluster)
		time.Sleep(time.Minute)
		if n := requests.Load(); n > 0 {
			t.Errorf("the new cluster got %d requests", n)
		}

		lock, err := cl.Acquire(t.Context(), "held")
		if err != nil || lock.Release(t.Context()) != nil || cl.Cluster() != (ClusterInfo{"staging", "02" + strings.Repeat("0", 30)}) {
			t.Errorf("%v with %+v", err, cl.Cluster())
		}
		cl.Close()
		if !strings.Contains(log.String(), "now belong to another cluster") {
			t.Errorf("log: %s", &log)
		}
	})
}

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
	staging   = identity{name: "staging", id: [16]byte{2}, oldest: wire.Version2}
	rebuilt   = identity{name: "prod", id: [16]byte{3}, oldest: wire.Version2}
	upgrading = identity{name: "prod", id: prod.id, oldest: wire.Version}
	joining   = identity{name: "prod", oldest: wire.Version2}
	version1  identity
)

// obliging answers like a leader that grants everything, with token 7.
func obliging(req wire.Request) wire.Reply {
	return wire.Reply{Op: req.Op, Version: wire.Version, Token: 7}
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
		"same cluster":             {chain: []identity{prod, prod, prod}},
		"other name":               {[]identity{prod, staging}, ErrWrongCluster, []string{`"prod" (ID 01`, `"staging" (ID 02`}},
		"other ID":                 {[]identity{prod, rebuilt}, ErrWrongCluster, []string{"ID 01", "ID 03"}},
		"through another cluster":  {[]identity{prod, staging, staging}, ErrWrongCluster, nil},
		"second hop":               {[]identity{prod, prod, staging}, ErrWrongCluster, nil},
		"from a joining node":      {chain: []identity{joining, prod}},
		"joining, other name":      {[]identity{joining, staging}, ErrWrongCluster, []string{`"prod"`, `"staging"`}},
		"through a joining node":   {[]identity{prod, joining, rebuilt}, ErrUnavailable, []string{"not joined"}},
		"pong without an ID":       {[]identity{joining}, ErrUnavailable, []string{"not joined"}},
		"version 1 target":         {[]identity{prod, version1}, ErrWrongCluster, []string{"version 1"}},
		"rolling upgrade":          {chain: []identity{upgrading, version1, version1}},
		"through a version 1 node": {[]identity{upgrading, version1, staging}, ErrWrongCluster, nil},
		"from a version 1 node":    {chain: []identity{version1, prod}},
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
	for _, c := range []struct{ endpoint, leader, later identity }{
		{prod, prod, staging}, {prod, prod, version1}, {version1, prod, staging}, {upgrading, prod, version1},
	} {
		bubble(t, func(t *testing.T) {
			w := newNetwork(t)
			w.runAs("a:1", c.endpoint, redirectTo("b:1"))
			w.runAs("b:1", c.leader, obliging)
			cl, _, err := w.timeOpen("a:1")
			if err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			w.remove("a:1")
			w.runAs("b:1", c.later, obliging)
			disconnect(cl)
			_, err = cl.TryAcquire(t.Context(), "k")
			wantErr(t, err, ErrWrongCluster)
		})
	}
}

func TestClusterName(t *testing.T) {
	for name, c := range map[string]struct {
		follower, leader identity
		want             error
	}{
		"right":           {prod, prod, nil},
		"wrong":           {staging, staging, ErrWrongCluster},
		"version 1":       {version1, version1, ErrUnsupported},
		"rolling upgrade": {upgrading, version1, nil},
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

// The follower is slower than the leader, and is an endpoint or the only way to it.
func TestClusterNameIfKnown(t *testing.T) {
	stagingUpgrading := identity{name: "staging", id: staging.id, oldest: wire.Version}
	for name, c := range map[string]struct {
		follower, leader identity
		want             error
	}{
		"right":                    {prod, prod, nil},
		"wrong":                    {staging, staging, ErrWrongCluster},
		"version 1":                {version1, version1, nil},
		"rolling upgrade":          {upgrading, version1, nil},
		"only the follower is new": {stagingUpgrading, version1, ErrWrongCluster},
		"only the leader is new":   {version1, stagingUpgrading, ErrWrongCluster},
	} {
		for _, endpoints := range []string{"a:1", "a:1,b:1", "a:1,b:1,down:1"} {
			t.Run(name+"/"+endpoints, func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					w := newNetwork(t)
					w.runAs("a:1", c.follower, redirectTo("b:1"))
					w.set("a:1", func(n *node) { n.delay = 50 * time.Millisecond })
					w.runAs("b:1", c.leader, obliging)
					if _, _, err := w.timeOpen(endpoints, WithClusterNameIfKnown("prod")); !errors.Is(err, c.want) {
						t.Errorf("got %v, want %v", err, c.want)
					}
				})
			})
		}
	}
}

func TestClusterNameIsCheckedOnceKnown(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		w.runAs("a:1", version1, obliging)
		cl, _, err := w.timeOpen("a:1", WithClusterNameIfKnown("prod"))
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		w.runAs("a:1", staging, obliging)
		disconnect(cl)
		_, err = cl.TryAcquire(t.Context(), "k")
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
	for _, other := range []identity{staging, version1} {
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
			w.runAs("a:1", other, counting(&requests))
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
}

// A lock survives an upgrade and a downgrade of its cluster.
func TestVersionChangeKeepsLocks(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		w.runAs("a:1", version1, obliging)
		cl, _, _ := w.timeOpen("a:1")
		lock, err := cl.Acquire(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		for _, id := range []identity{prod, version1} {
			w.runAs("a:1", id, obliging)
			disconnect(cl)
			if err := lock.Keep(t.Context()); err != nil || cl.Cluster().Name != id.name {
				t.Errorf("%v with %+v", err, cl.Cluster())
			}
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

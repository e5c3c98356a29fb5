package client

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

func TestRedirectToUnreachableLeader(t *testing.T) {
	for name, setUp := range map[string]func(*network){
		"refused":    func(*network) {},
		"black hole": func(w *network) { w.blackHole("leader:1") },
		"mute": func(w *network) {
			w.run("leader:1", func(r wire.Request) wire.Reply { <-w.t.Context().Done(); return asLeader(r) })
		},
		"a follower": func(w *network) { w.run("leader:1", redirectTo("leader:1")) },
	} {
		bubble(t, func(t *testing.T) {
			w := newNetwork(t)
			w.run("a:1", redirectTo("leader:1"))
			setUp(w)
			_, took, err := w.timeOpen("a:1,down:1")
			wantErr(t, err, ErrUnavailable, ErrWrongAddress)
			if took > redirectTimeout+maxBackoff || !strings.Contains(err.Error(), "redirects to the leader at leader:1") || !strings.Contains(err.Error(), "--advertise-client-addr") {
				t.Errorf("%s: %v after %v", name, err, took)
			}
		})
	}
}

func TestSessionLimitIsNoOutage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		w.run("a:1", redirectTo("b:1"))
		w.run("b:1", func(r wire.Request) wire.Reply {
			return wire.Reply{Op: wire.OpRefused, Owner: r.Owner, Code: wire.CodeSessionLimit, Text: []byte("its quota of 2 sessions")}
		})
		_, _, err := w.timeOpen("a:1,b:1")
		wantErr(t, err, ErrUnavailable)
		if text := err.Error(); strings.Contains(text, "no leader") || !strings.Contains(text, "b:1: its quota of 2 sessions") {
			t.Error(text)
		}
		if _, _, err := w.timeOpen("down:1,b:1"); !strings.Contains(err.Error(), "no leader could be reached") {
			t.Errorf("a full node hides one that is down: %v", err)
		}
	})
}

// The client has a port-forward to the leader, which then becomes a follower.
func TestLeadershipMovesOutOfReach(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		w.run("a:1", redirectTo("leader:1"))
		got := acquire(t.Context(), cl, "k", WithWait(MaxWait))
		p.moved(p.expect(wire.OpAcquire).Owner, "leader:1")
		wantErr(t, (<-got).err, ErrUnavailable, ErrWrongAddress)
	})
}

// Followers name a dead leader until they notice, and possibly again after an election.
func TestRedirectToDeadLeader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w, begin := newNetwork(t), time.Now()
		w.run("a:1", func(req wire.Request) wire.Reply {
			switch since := time.Since(begin); {
			case since > 4*time.Second:
				return asLeader(req)
			case since > 2*time.Second && since < 2*time.Second+2*maxBackoff:
				return redirectTo("")(req)
			}
			return redirectTo("dead:1")(req)
		})
		if _, _, err := w.timeOpen("a:1"); err != nil {
			t.Error(err)
		}
	})
}

// However long the followers name it, a leader that is an endpoint under any name is waited for.
func TestUnreachableEndpointIsAnOutage(t *testing.T) {
	for _, leader := range []string{"10.0.0.2:7420", "n2.test:7420"} {
		bubble(t, func(t *testing.T) {
			w := newNetwork(t)
			w.run("10.0.0.1:7420", redirectTo(leader))
			_, _, err := w.timeOpen("10.0.0.1,10.0.0.2", withDNS(0, map[string]string{"n2.test": "10.0.0.2"}, w.dial))
			if !errors.Is(err, ErrUnavailable) || errors.Is(err, ErrWrongAddress) {
				t.Errorf("%s: %v", leader, err)
			}
		})
	}
}

// So is a leader that the client has reached before.
func TestPartitionFromLeaderIsAnOutage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		var granting atomic.Bool
		leader := func(req wire.Request) wire.Reply {
			if req.Op == wire.OpAcquire && granting.Load() {
				return wire.Reply{Op: wire.OpAcquired, Token: 1}
			}
			return asLeader(req)
		}
		w.run("a:1", redirectTo("b:1"))
		w.run("b:1", leader)
		cl, _, err := w.timeOpen("a:1")
		if err != nil {
			t.Fatal(err)
		}
		w.remove("b:1")
		cl.lock()
		cl.sessions[0].abort(errNoReply)
		cl.unlock()
		synctest.Wait()
		time.AfterFunc(20*time.Second, func() { granting.Store(true); w.run("b:1", leader) })
		if _, err := cl.Acquire(t.Context(), "k"); err != nil {
			t.Error(err)
		}
	})
}

// The endpoint b leads to the leader under another name, and the leader is at its session limit.
func TestFullLeaderBehindAnEndpointIsAnOutage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		w.run("a:1", redirectTo("leader:1"))
		_, _, err := w.timeOpen("a:1,b:1", WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr != "b:1" {
				return w.dial(ctx, network, addr)
			}
			near, far := net.Pipe()
			_ = far.Close()
			return near, nil
		}))
		if !errors.Is(err, ErrUnavailable) || errors.Is(err, ErrWrongAddress) {
			t.Error(err)
		}
	})
}

// One name may be a load balancer for nodes that are still reloading their access file.
func TestOneRefusalAtEachAddressOfAName(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		var asked atomic.Int32
		for _, addr := range []string{"10.0.0.1:7420", "10.0.0.2:7420"} {
			w.run(addr, func(req wire.Request) wire.Reply {
				if asked.Add(1) < maxSecretRefusals {
					return wire.Reply{Op: wire.OpRefused, Code: wire.CodeBadSecret}
				}
				return asLeader(req)
			})
		}
		if _, _, err := w.timeOpen("n.test", withDNS(0, map[string]string{"n.test": "10.0.0.1 10.0.0.2"}, w.dial)); err != nil {
			t.Error(err)
		}
	})
}

// The first address of a name was down when the client opened. That says nothing about the next discovery, in
// which it is the leader, and slower than the other address is to reject the secret.
func TestEarlierDialErrorDoesNotCount(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		w.run("10.0.0.2:7420", asLeader)
		w.set("10.0.0.2:7420", func(n *node) { n.delay = 10 * time.Millisecond })
		cl, _, err := w.timeOpen("n.test", WithDialTimeout(2*time.Second), withDNS(0, map[string]string{"n.test": "10.0.0.1 10.0.0.2"}, w.dial))
		if err != nil || w.dialled("10.0.0.1:7420") == 0 {
			t.Fatal(err, w.dialled("10.0.0.1:7420"))
		}
		synctest.Wait()
		w.run("10.0.0.1:7420", asLeader)
		w.set("10.0.0.1:7420", func(n *node) { n.delay = 900 * time.Millisecond })
		w.run("10.0.0.2:7420", func(wire.Request) wire.Reply { return wire.Reply{Op: wire.OpRefused, Code: wire.CodeBadSecret} })
		cl.lock()
		cl.sessions[0].abort(errNoReply)
		cl.unlock()
		synctest.Wait()
		if err := cl.Ping(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// A load balancer is the only way to the leader and picks it on the 20th connection after an election.
func TestLoadBalancerGetsManyAttempts(t *testing.T) {
	for _, election := range []time.Duration{0, electionTime + 200*time.Millisecond} {
		bubble(t, func(t *testing.T) {
			w, begin := newNetwork(t), time.Now()
			var picks atomic.Int32
			w.run("balancer:1", func(req wire.Request) wire.Reply {
				switch {
				case time.Since(begin) < election:
					return redirectTo("")(req)
				case picks.Add(1) < 20:
					return redirectTo("leader:1")(req)
				}
				return asLeader(req)
			})
			if _, _, err := w.timeOpen("balancer:1"); err != nil {
				t.Errorf("after an election of %v: %v", election, err)
			}
		})
	}
}

func TestOneRedirectToItselfIsNoWrongAddress(t *testing.T) {
	c, err := newClient([]string{"127.0.0.1:1", "127.0.0.1:2"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
	d := c.diagnosis
	for _, a := range d.addrs {
		a.err = &movedError{leader: "127.0.0.1:1"}
	}
	d.redirects.add("127.0.0.1:1", "127.0.0.1:2", time.Second)
	d.redirects.add("127.0.0.1:1", "127.0.0.1:1", time.Minute)
	if err := d.unreachableLeader(); err != nil {
		t.Errorf("after one redirect from a leader that was slow to reach: %v", err)
	}
	d.redirects.add("127.0.0.1:1", "127.0.0.1:1", time.Minute+redirectTimeout)
	if err := d.unreachableLeader(); !errors.Is(err, ErrWrongAddress) {
		t.Errorf("after repeated redirects: %v", err)
	}
}

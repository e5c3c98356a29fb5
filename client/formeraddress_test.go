package client

import (
	"context"
	"encoding/hex"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// A dnsReply is what every lookup returns, and when.
type dnsReply struct {
	ip    string
	err   error
	delay time.Duration
}

var (
	nxdomain = dnsReply{err: &net.DNSError{Err: "no such host", IsNotFound: true}}
	servfail = dnsReply{err: &net.DNSError{Err: "server misbehaving", IsTemporary: true}}
	silence  = dnsReply{err: &net.DNSError{Err: "i/o timeout", IsTimeout: true}, delay: 10 * time.Second}

	afterNXDOMAIN = map[string][]dnsReply{
		"NXDOMAIN":                {nxdomain},
		"slow NXDOMAIN":           {{err: nxdomain.err, delay: time.Second}},
		"NXDOMAIN, then SERVFAIL": {nxdomain, servfail},
		"NXDOMAIN, then silence":  {nxdomain, silence},
	}
)

// namedClient is a client whose only endpoint is a host name, which has led to 10.0.0.1.
type namedClient struct {
	*Client
	dns atomic.Pointer[dnsReply]
}

func openByName(w *network, opts ...Option) *namedClient {
	c := new(namedClient)
	c.dns.Store(&dnsReply{ip: "10.0.0.1"})
	d := tcp.NewDialer(dnsFallbackDelay)
	d.Connect = w.dial
	d.Resolve = func(ctx context.Context, _ string) ([]net.IPAddr, error) {
		reply := c.dns.Load()
		select {
		case <-time.After(reply.delay):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if reply.err != nil {
			return nil, reply.err
		}
		return []net.IPAddr{{IP: net.ParseIP(reply.ip)}}, nil
	}

	w.run("10.0.0.1:7420", obliging)
	var err error
	c.Client, _, err = w.timeOpen("n.test", append(opts, func(c *config) { c.dial, c.dialer = nil, d })...)
	if err != nil {
		w.t.Fatal(err)
	}
	return c
}

// reconnectWith changes the reply of DNS, ends the sessions, and looks for the leader.
func (c *namedClient) reconnectWith(reply dnsReply) error {
	c.dns.Store(&reply)
	disconnect(c.Client)
	return c.Ping(context.Background())
}

func TestLockOutlastsDNSFailures(t *testing.T) {
	for name, replies := range afterNXDOMAIN {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := openByName(newNetwork(t))
				lock, err := c.Acquire(t.Context(), "k", WithLease(MinLease))
				if err != nil {
					t.Fatal(err)
				}
				for _, reply := range append([]dnsReply{servfail, silence}, replies...) {
					c.dns.Store(&reply)
					for range 2 {
						disconnect(c.Client)
						time.Sleep(2 * DefaultLease)
					}
				}
				if err := context.Cause(lock.Context()); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// Another cluster has taken over the address. It is used only once DNS leads there again, as after a recovery.
func TestFormerAddressIsTrustedOnlyWithItsCluster(t *testing.T) {
	for name, replies := range afterNXDOMAIN {
		for other, id := range map[string]identity{"another ID": rebuilt, "another name": staging} {
			t.Run(name+"/"+other, func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					w := newNetwork(t)
					c := openByName(w, WithSecret("s"))
					for _, reply := range replies {
						if err := c.reconnectWith(reply); err != nil {
							t.Fatal(err)
						}
						time.Sleep(reply.delay)
					}

					var requests atomic.Int32
					w.runAs("10.0.0.1:7420", id, counting(&requests))
					err := c.reconnectWith(replies[len(replies)-1])
					wantErr(t, err, ErrUnavailable)
					wantText(t, err, "no such host")
					if isWrongCluster(err) || requests.Load() > 0 {
						t.Errorf("%v; the other cluster got %d secrets or requests", err, requests.Load())
					}

					time.Sleep(silence.delay)
					if err := c.reconnectWith(dnsReply{ip: "10.0.0.1"}); err != nil {
						t.Errorf("with a fresh answer: %v", err)
					}
				})
			})
		}
	}
}

func TestFreshAnswerReplacesFormerAddresses(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		c := openByName(w)
		if err := c.reconnectWith(nxdomain); err != nil {
			t.Fatal(err)
		}

		w.remove("10.0.0.1:7420")
		wantErr(t, c.reconnectWith(dnsReply{ip: "10.0.0.2"}), ErrUnavailable)
		w.run("10.0.0.1:7420", obliging)
		for _, reply := range []dnsReply{{ip: "10.0.0.2"}, servfail, nxdomain} {
			wantErr(t, c.reconnectWith(reply), ErrUnavailable)
		}
	})
}

func TestNoFormerAddressesWithoutAClusterID(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		c := openByName(w)
		c.lock()
		c.verifier.cluster = identity{} // as if no leader had been found yet
		c.unlock()

		dials := w.dialled("10.0.0.1:7420")
		wantErr(t, c.reconnectWith(nxdomain), ErrUnavailable)
		if n := w.dialled("10.0.0.1:7420") - dials; n > 0 {
			t.Errorf("the former address was dialed %d times", n)
		}
	})
}

// The name is deleted, and created again for another cluster, while the first one keeps running.
func TestClientLeavesFormerAddressWhenTheNameMoves(t *testing.T) {
	const leader = "10.0.0.9:7420"
	for name, former := range map[string]struct {
		reply   func(wire.Request) wire.Reply
		members []string
	}{
		"it leads":                    {obliging, nil},
		"it names a member":           {redirectTo(leader), []string{leader}},
		"it names an unlisted leader": {redirectTo(leader), nil},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newNetwork(t)
				c := openByName(w)
				c.lock()
				c.tracker.finder.LeaderView(0) // turns the refills on
				c.sessions[0].receiveMembers(strings.Join(former.members, " "))
				c.unlock()

				w.run("10.0.0.1:7420", former.reply)
				w.run(leader, obliging)
				if err := c.reconnectWith(nxdomain); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Hour)

				w.runAs("10.0.0.2:7420", staging, obliging)
				c.dns.Store(&dnsReply{ip: "10.0.0.2"})
				time.Sleep(3 * time.Second) // the longest pause between refills
				if err := c.Ping(t.Context()); err != nil || c.Cluster().Name != staging.name {
					t.Errorf("%v, in cluster %q", err, c.Cluster().Name)
				}
			})
		})
	}
}

// The last known address leads to another cluster ID, and the lookup is slow.
func TestSlowLookupDecidesOnAnotherCluster(t *testing.T) {
	const slow = 400 * time.Millisecond
	for name, tc := range map[string]struct {
		reply     dnsReply
		redirects bool // the node at the old address is a follower
		want      identity
		within    time.Duration
	}{
		"moved":                   {reply: dnsReply{ip: "10.0.0.2", delay: slow}, want: prod, within: slow},
		"moved, very slow answer": {reply: dnsReply{ip: "10.0.0.2", delay: 2 * time.Second}, want: prod, within: 2 * time.Second},
		"moved, a follower there": {reply: dnsReply{ip: "10.0.0.2", delay: slow}, redirects: true, want: prod, within: slow},
		"name is gone":            {reply: dnsReply{err: nxdomain.err, delay: slow}, want: prod, within: transportTimeout},
		"recovered":               {reply: dnsReply{ip: "10.0.0.1", delay: slow}, want: rebuilt, within: slow},
		"recovered, SERVFAIL":     {reply: servfail, want: rebuilt},
		"recovered, silence":      {reply: silence, want: rebuilt, within: 2300 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newNetwork(t)
				c := openByName(w)
				w.run("10.0.0.2:7420", obliging)
				w.runAs("10.0.0.3:7420", rebuilt, obliging)
				if tc.redirects {
					w.runAs("10.0.0.1:7420", rebuilt, redirectTo("10.0.0.3:7420"))
				} else {
					w.runAs("10.0.0.1:7420", rebuilt, obliging)
				}

				begin := time.Now()
				err := c.reconnectWith(tc.reply)
				const backoff = 50 * time.Millisecond
				if took := time.Since(begin); c.Cluster().ID != hex.EncodeToString(tc.want.id[:]) || took > tc.within+backoff {
					t.Errorf("at %v after %v, with error %v; want %v within %v", c.Cluster(), took, err, tc.want, tc.within)
				}
			})
		})
	}
}

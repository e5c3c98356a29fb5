package redisgateway

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/wire"
)

// deafen drops what the nodes send to the gateway, so its requests are executed and their replies are lost.
func (g *gateway) deafen() {
	for _, n := range g.c.Nodes {
		g.c.Net.Cut(n.Host, g.host)
	}
}

// failOver kills the leader, and lets the gateways hear the others.
func failOver(c *virtual.Cluster) {
	c.Leader().PowerOff()
	c.Net.Heal()
}

// The leader dies at every phase of a command. The caller gets the usual reply, and the next holder keeps its lock.
func TestLeaderChangeIsInvisible(t *testing.T) {
	const add = `return redis.call("pexpire", KEYS[1], redis.call("pttl", KEYS[1]) + ARGV[1])`
	for _, tc := range []struct {
		command           []string
		reply             string
		heldBefore, frees bool
	}{
		{strings.Fields("SET k a NX EX 60"), "+OK", false, false},
		{strings.Fields("SET k a NX PX 60001 GET"), "$-1", false, false},
		{eval(takeIfFree, "k", "a", "86400000"), ":1", false, false},
		{eval(takeOrRenew, "k", "a", "60000"), ":1", false, false},
		{eval(checkExpire, "k", "a", "90000"), ":1", true, false},
		{eval(add, "k", "5000"), ":1", true, false},
		{strings.Fields("SET k a XX EX 30"), "+OK", true, false},
		{strings.Fields("DEL k"), ":1", true, true},
		{strings.Fields("GETDEL k"), "$a", true, true},
		{eval(checkDelete, "k", "a"), ":1", true, true},
	} {
		for phase := time.Duration(0); phase < 2*virtual.DiskLatency; phase += virtual.DiskLatency / 2 {
			withGateway(t, 3, func(t *testing.T, c *virtual.Cluster, g *gateway) {
				p, next := g.dial(), startGateway(t, c, "other", Config{}).dial()
				if p.want("$-1", "GET", "k"); tc.heldBefore {
					p.want("+OK", "SET", "k", "a", "NX", "EX", "60")
				}
				time.Sleep(virtual.Prompt)
				p.send(tc.command...)
				time.Sleep(phase)
				g.deafen()
				time.Sleep(virtual.Prompt)
				taken := tc.frees && next.do("SET", "k", "b", "NX", "EX", "60") == "+OK"
				failOver(c)
				got := p.receive()
				time.Sleep(5 * time.Second) // for the searches for orphans
				holder := map[[2]bool]string{{false, false}: "$a", {true, false}: "$-1", {true, true}: "$b"}[[2]bool{tc.frees, taken}]
				if now := next.do("GET", "k"); got != tc.reply || now != holder {
					t.Errorf("%q, cut after %v: got %q, and the key has %q; want %q and %q", tc.command, phase, got, now, tc.reply, holder)
				}
			})
		}
	}
}

// A caller gives up on a gateway whose acquire was granted, and goes on at another one.
func TestOrphanIsReleasedUnlessConfirmed(t *testing.T) {
	for _, tc := range []struct {
		command       []string
		reply, holder string
	}{
		{eval(takeOrRenew, "k", "a", "60000"), ":1", "$a"},
		{eval(takeOrRenew, "k", "a", "30000"), ":1", "$a"},
		{eval(checkOwner, "k", "a"), ":1", "$a"},
		{strings.Fields("GET k"), "$a", "$a"},
		{strings.Fields("SET k a NX EX 60 GET"), "$a", "$a"},
		{strings.Fields("SET k b NX EX 60 GET"), "$a", "$-1"},
		{eval(takeOrRenew, "k", "b", "60000"), "$-1", "$-1"},
	} {
		for _, restore := range []func(*virtual.Cluster){failOver, func(c *virtual.Cluster) { c.Net.Heal() }} {
			withGateway(t, 3, func(t *testing.T, c *virtual.Cluster, g *gateway) {
				first, second := g.dial(), startGateway(t, c, "other", Config{}).dial()
				first.want("$-1", "GET", "k")
				g.deafen()
				first.send("SET", "k", "a", "NX", "EX", "60")
				time.Sleep(300 * time.Millisecond)
				check(t, first.Close())
				second.want(tc.reply, tc.command...)
				restore(c)
				time.Sleep(6 * time.Second)
				if got := second.do("GET", "k"); got != tc.holder {
					t.Errorf("after %q the key has %q, want %q", tc.command, got, tc.holder)
				}
			})
		}
	}
}

func TestAbandonYieldsToARenewalInTheSameEntry(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		raw, _ := c.Leader().Dial2()
		for _, lease := range []uint32{2000, 2001, wire.MaxLeaseMS} {
			key := fmt.Sprint(lease)
			g.dial().want("+OK", "SET", key, "a", "NX", "PX", key)
			abandon := wire.Request{Op: wire.OpAbandon, Owner: 7, Token: raw.Query(key).Token, Text: []byte(key)}
			raw.Send(wire.Request{Op: wire.OpKeepExt, Owner: 6, LeaseMS: lease, Token: abandon.Token, Text: abandon.Text}, abandon)
			raw.Expect(wire.OpKept, 6)
			raw.Expect(wire.OpNotHeld, 7)
			raw.Send(abandon)
			raw.Expect(wire.OpNotHeld, 7)
		}
	})
}

// go-redis resends after 3 or 5 s without a reply, after TRYAGAIN, and a whole batch if its first command gets that.
func TestUnsettledOutcomeInvitesNoResend(t *testing.T) {
	withGateway(t, 3, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		p := g.dial()
		p.want("+OK", "SET", "k", "a", "NX", "EX", "60")
		began := time.Now()
		_, _ = p.Write(slices.Concat(frame("GET", "x"), frame("DEL", "k"), frame("SET", "y", "a", "NX", "EX", "60"), frame("PING")))
		time.Sleep(virtual.DiskLatency / 2) // the DEL has read the key, and nothing is committed yet
		g.deafen()
		for _, want := range []string{"-HOLDFAST…", "-INDETERMINATE…", "-INDETERMINATE…", "+PONG"} {
			if got := p.receive(); !matches(got, want) || time.Since(began) >= 3*time.Second {
				t.Errorf("got %q after %v, want %q", got, time.Since(began), want)
			}
		}
		c.Net.Heal()
		time.Sleep(10 * time.Second)
		p.want("$-1", "GET", "y")
	})
}

func TestLateReadConfirmsNoExpiredLock(t *testing.T) {
	for phase := time.Duration(0); phase < 2*virtual.DiskLatency; phase += 100 * time.Microsecond {
		withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
			p, next := g.dial(), startGateway(t, c, "other", Config{}).dial()
			next.want("$-1", "GET", "k")
			p.want("+OK", "SET", "k", "a", "NX", "PX", "1000")
			time.Sleep(800 * time.Millisecond)
			p.send(eval(checkOwner, "k", "a")...)
			got := make(chan string, 1)
			go func() { got <- p.receive() }()
			time.Sleep(phase)
			g.deafen()
			time.Sleep(350 * time.Millisecond)
			taken := next.do("SET", "k", "b", "NX", "EX", "60") == "+OK"
			late := len(got) == 0
			c.Net.Heal()
			if <-got == ":1" && taken && late {
				t.Errorf("cut after %v: a is confirmed while b holds", phase)
			}
		})
	}
}

func TestLateDelSparesTheNextHolder(t *testing.T) {
	withGateway(t, 3, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		p, next := g.dial(), startGateway(t, c, "other", Config{}).dial()
		p.want("+OK", "SET", "k", "a", "NX", "PX", "1000")
		g.deafen()
		p.send("DEL", "k")
		time.Sleep(1200 * time.Millisecond)
		next.want("+OK", "SET", "k", "b", "NX", "EX", "60")
		failOver(c)
		if got := p.receive(); got != ":0" {
			t.Errorf("got %q", got)
		}
		next.want("$b", "GET", "k")
	})
}

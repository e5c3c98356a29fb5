package redisgateway

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"
	"unsafe"

	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// cutOff separates a gateway from its only node, which goes on serving others.
func (g *gateway) cutOff() { g.c.Net.Cut(g.host, g.c.Leader().Host) }

// wantFailureAt checks that the next reply is an error that drivers do not retry, and that it arrives on time.
func (p *peer) wantFailureAt(when time.Time, what any) {
	p.t.Helper()
	got := p.receive()
	final := matches(got, "-HOLDFAST no leader…") || matches(got, "-INDETERMINATE…")
	late := time.Since(when)
	if !final || late.Abs() > 50*time.Millisecond {
		p.t.Errorf("%q: got %q, %v after the expected time", what, got, late)
	}
}

func TestCutOffHolderFailsAtExpiry(t *testing.T) {
	commands := [][]string{
		eval(checkExpire, "k", "a", "30000"), eval(takeOrRenew, "k", "a", "30000"), eval(addToTTL, "k", "5000"),
		{"SET", "k", "a", "XX", "EX", "30"}, {"SET", "k", "a", "IFEQ", "a", "EX", "30"}, {"EXPIRE", "k", "30"},
		eval(checkOwner, "k", "a"), {"GET", "k"}, {"MGET", "k"}, {"PTTL", "k"}, {"EXISTS", "k"}, {"WATCH", "k"},
	}
	// Each leaves a lock of 20 s.
	for name, prepare := range map[string]func(here, elsewhere *peer){
		"acquired here": func(here, _ *peer) { here.play("SET k a NX EX 20 -> +OK") },
		"shortened":     func(here, _ *peer) { here.play("SET k a NX EX 60 -> +OK\nEXPIRE k 20 -> :1") },
		"only extended here": func(here, elsewhere *peer) {
			elsewhere.play("SET k a NX EX 5 -> +OK")
			here.play("EXPIRE k 20 -> :1")
		},
		"only read here": func(here, elsewhere *peer) {
			elsewhere.play("SET k a NX EX 20 -> +OK")
			here.play("GET k -> $a")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
				other := startGateway(t, c, "other", Config{})
				var holders sync.WaitGroup
				for db, command := range commands {
					holder := g.dial()
					rival := other.dial()
					holder.want("+OK", "SELECT", fmt.Sprint(db))
					rival.want("+OK", "SELECT", fmt.Sprint(db))
					prepare(holder, rival)
					expires := time.Now().Add(20 * time.Second)
					holders.Go(func() {
						time.Sleep(18 * time.Second)
						holder.send(command...)
						holder.wantFailureAt(expires, command)
						holder.send(command...) // a retry gets only the shortest wait
						holder.wantFailureAt(time.Now().Add(DefaultCommandTimeout/2), command)
						rival.play("SET k b NX EX 20 -> +OK")
					})
				}
				g.cutOff()
				holders.Wait()
			})
		})
	}
}

func TestUnknownExpiryIsEstimated(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		g.dial().play("SET moved a NX EX 1 -> +OK\nSET taken b NX EX 5 -> +OK")
		startGateway(t, c, "other", Config{}).dial().play("SET k a NX EX 30 -> +OK\nEXPIRE moved 30 -> :1")
		g.cutOff()
		time.Sleep(2 * time.Second)
		var callers sync.WaitGroup
		for _, tc := range []struct {
			command []string
			wait    time.Duration
		}{
			{eval(checkExpire, "k", "a", "30000"), 30 * time.Second},
			{eval(checkExpire, "moved", "a", "30000"), 30 * time.Second},
			{eval(takeOrRenew, "taken", "a", "30000"), 30 * time.Second},
			{eval(addToTTL, "k", "1000"), acquireTimeouts * DefaultCommandTimeout},
			{strings.Fields("GET k"), acquireTimeouts * DefaultCommandTimeout},
		} {
			p := g.dial()
			p.send(tc.command...)
			callers.Go(func() { p.wantFailureAt(time.Now().Add(tc.wait), tc.command) })
		}
		callers.Wait()
	})
}

// The estimate would end at the same instant as the limit of WATCH, and chance would choose the error.
func TestWatchWithoutAKnownLockMayBeResent(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, _ *virtual.Cluster, g *gateway) {
		p := g.dial()
		p.play("EXISTS k -> :0")
		g.cutOff()
		for range 20 {
			p.want("-TRYAGAIN…", "WATCH", "k")
		}
	})
}

// ioredis sends all of an application's commands on one connection.
func TestNoCommandHoldsUpTheErrorAtExpiry(t *testing.T) {
	for _, earlier := range [][]string{
		eval(checkDelete, "long", "a"), eval(checkExpire, "long", "a", "600000"), eval(checkDelete, "k", "b"),
		{"GET", "long"}, {"DEL", "long"}, {"SET", "free", "a", "NX", "EX", "30"},
	} {
		withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
			p := g.dial()
			p.play("SET long a NX EX 600 -> +OK\nSET later a NX EX 600 -> +OK\nSET k a NX EX 8 -> +OK")
			expires := time.Now().Add(8 * time.Second)
			g.cutOff()
			p.send(earlier...)
			p.send(eval(checkExpire, "k", "a", "8000")...)
			p.send(eval(checkExpire, "later", "a", "600000")...)
			p.receive()
			p.wantFailureAt(expires, earlier)
			c.Net.Heal()
			if got := p.receive(); got != ":1" {
				t.Errorf("%q: the later extension got %q", earlier, got)
			}
		})
	}
}

// No job depends on a release or on a poll, so neither ends the extension before it.
func TestOnlyAHolderEndsEarlierCommands(t *testing.T) {
	withGateway(t, 3, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		p := g.dial()
		p.play("SET long a NX EX 600 -> +OK\nSET k a NX EX 5 -> +OK\nSET taken b NX EX 5 -> +OK")
		stall(c, 15*time.Second, func() {
			p.send(eval(checkExpire, "long", "a", "600000")...)
			p.send(eval(checkDelete, "k", "a")...)
			p.send("GET", "free")
			p.send("SET", "taken", "a", "NX", "EX", "5")
			p.send("SET", "taken", "a", "NX", "EX", "5", "GET")
			p.send(eval(takeOrRenew, "taken", "a", "5000")...)
		})
		if got := p.receive() + " " + p.receive(); got != ":1 :1" {
			t.Errorf("the extension and the release got %q", got)
		}
	})
}

func TestFullTableDropsExpiredLocks(t *testing.T) {
	var r reportedLocks
	now := time.Now()
	r.add("held", "a", now.Add(time.Hour))
	for i := range 3 * maxReported {
		r.add(fmt.Sprint(i), "a", now)
	}
	_, known := r.find("held", now)
	if !known || len(r.byKey) != maxReported {
		t.Errorf("%d entries; the held lock is among them: %t", len(r.byKey), known)
	}
}

func TestTableKeepsNoLongerStringAlive(t *testing.T) {
	var r reportedLocks
	long := strings.Repeat("x", maxFrame)
	r.add(long[:1], long[:2], time.Now())
	for key, l := range r.byKey {
		for _, kept := range []string{key, l.value} {
			if unsafe.StringData(kept) == unsafe.StringData(long) {
				t.Errorf("%q keeps %d bytes alive", kept, len(long))
			}
		}
	}
}

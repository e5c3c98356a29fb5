package redisgateway

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// stall freezes the followers while meanwhile runs, and for d more.
func stall(c *virtual.Cluster, d time.Duration, meanwhile func()) {
	followers := c.Others(c.Leader())
	for _, n := range followers {
		n.Freeze()
	}
	meanwhile()
	time.Sleep(d)
	for _, n := range followers {
		n.Thaw()
	}
}

// Libraries take an error as final, so a connected caller gets a late answer, as from Redis.
func TestStallOnlyDelaysReplies(t *testing.T) {
	for _, length := range []time.Duration{4 * time.Second, 25 * time.Second} {
		withGateway(t, 3, func(t *testing.T, c *virtual.Cluster, g *gateway) {
			unconnected := startGateway(t, c, "other", Config{})
			acquired := "+OK"
			if length > acquireTimeouts*DefaultCommandTimeout {
				acquired = "-…"
			}
			cases := []struct {
				through *gateway
				command []string
				reply   string
			}{
				{g, eval(checkExpire, "k", "a", "30000"), ":1"},
				{g, eval(checkExpire, "k", "a", "10000"), ":1"},
				{g, eval(takeOrRenew, "k", "a", "30000"), ":1"},
				{g, eval(addToTTL, "k", "5000"), ":1"},
				{g, strings.Fields("SET k a XX EX 30"), "+OK"},
				{g, strings.Fields("SET k a IFEQ a EX 30"), "+OK"},
				{g, strings.Fields("GET k"), "$a"},
				{g, eval(checkDelete, "k", "a"), ":1"},
				{g, strings.Fields("SET free a NX EX 30"), acquired},
				{unconnected, eval(checkExpire, "k", "a", "30000"), ":1"},
				{unconnected, eval(takeOrRenew, "k", "a", "30000"), ":1"},
			}
			// Each command is sent twice: while the leader still takes requests, and after it has stepped down.
			peers := make([]*peer, 2*len(cases))
			for i := range peers {
				g.dial().play(fmt.Sprintf("SELECT %d -> +OK\nSET k a NX EX 30 -> +OK", i))
				peers[i] = cases[i%len(cases)].through.dial()
				peers[i].play(fmt.Sprintf("SELECT %d -> +OK\nCLIENT SETNAME wave%d -> +OK", i, i/len(cases)))
			}
			stall(c, length, func() {
				for i, p := range peers {
					if i == len(cases) {
						time.Sleep(2 * time.Second)
					}
					p.send(cases[i%len(cases)].command...)
				}
			})
			for i, p := range peers {
				tc := cases[i%len(cases)]
				if got := p.receive(); !matches(got, tc.reply) {
					t.Errorf("stall of %v, command %d, %q: got %q, want %q", length, i, tc.command, got, tc.reply)
				}
			}
		})
	}
}

// One connection carries all of an application's commands, so the deadline of a DEL must not fail an extension.
func TestExtensionOutwaitsADelOnItsConnection(t *testing.T) {
	withGateway(t, 3, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		p := g.dial()
		p.play("SET other a NX EX 30 -> +OK\nSET k a NX EX 30 -> +OK")
		startGateway(t, c, "other", Config{}).dial().want("+OK", "SET", "elsewhere", "a", "NX", "EX", "30")
		stall(c, 4*time.Second, func() {
			p.send("DEL", "other")
			p.send(eval(takeOrRenew, "k", "a", "30000")...)
			p.send(eval(checkExpire, "elsewhere", "a", "30000")...)
		})
		for i, want := range []string{"-…", ":1", ":1"} {
			if got := p.receive(); !matches(got, want) {
				t.Errorf("reply %d is %q, want %q", i, got, want)
			}
		}
	})
}

// redsync releases after each failed attempt, and uses the same value for the next. Here it gives up on such a
// command, and wins the lock through another gateway.
func TestStaleCommandSparesTheCallersNextLock(t *testing.T) {
	commands := [][]string{
		eval(checkDelete, "k", "a"), eval(checkExpire, "k", "a", "1000"),
		{"DELEX", "k", "IFEQ", "a"}, {"DEL", "k"}, {"GETDEL", "k"}, {"PEXPIRE", "k", "0"},
	}
	for name, fault := range map[string]struct{ begin, beforeClose, end func(*gateway) }{
		"frozen": {
			begin:       func(g *gateway) { g.c.Net.Host(g.host).Freeze() },
			beforeClose: func(*gateway) {},
			end:         func(g *gateway) { g.c.Net.Host(g.host).Thaw() },
		},
		"the close is lost": {
			begin:       func(g *gateway) { g.c.Net.Cut(g.host, g.c.Leader().Host) },
			beforeClose: func(g *gateway) { g.c.Net.Cut("app", g.host) },
			end:         func(g *gateway) { g.c.Net.Heal(); g.c.Net.Cut("app", g.host) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
				p := startGateway(t, c, "other", Config{}).dial()
				for _, command := range commands {
					stuck := g.dial()
					stuck.want("$-1", "GET", "k")
					fault.begin(g)
					stuck.send(command...)
					time.Sleep(3 * time.Second)
					fault.beforeClose(g)
					check(t, stuck.Close())
					p.want("+OK", "SET", "k", "a", "NX", "EX", "60")
					fault.end(g)
					time.Sleep(10 * time.Second)
					if p.do("DEL", "k") != ":1" {
						t.Errorf("%q has ended the lock", command)
					}
					c.Net.Heal()
				}
			})
		})
	}
}

// A release that has failed is not sent later, when its caller may have taken the lock up again by its value.
func TestFailedReleaseIsNotSentLater(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		stuck, p := g.dial(), startGateway(t, c, "other", Config{}).dial()
		stuck.want("+OK", "SET", "k", "a", "NX", "EX", "60")
		c.Net.RefuseDials(g.host, c.Leader().Host)
		c.Net.Reset(g.host, c.Leader().Host)
		stuck.send(eval(checkDelete, "k", "a")...)
		time.Sleep(time.Second)
		check(t, stuck.Close())
		p.want(":1", eval(takeOrRenew, "k", "a", "60000")...)
		time.Sleep(2 * slowCommand)
		c.Net.Heal()
		time.Sleep(10 * time.Second)
		p.want("$a", "GET", "k")
	})
}

// A program may exit without waiting for the reply to its release. The GET holds that up until the close has arrived.
func TestLastReleaseOfAConnection(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, _ *virtual.Cluster, g *gateway) {
		for key, want := range map[string]string{"unused": "$-1", "extended": "$a"} {
			p, other := g.dial(), g.dial()
			p.want("+OK", "SET", key, "a", "NX", "EX", "60")
			if key == "extended" {
				other.want(":1", eval(takeOrRenew, key, "a", "60000")...)
			}
			_, _ = p.Write(slices.Concat(frame("GET", key), frame(eval(checkDelete, key, "a")...)))
			check(t, p.Close())
			time.Sleep(time.Second)
			other.want(want, "GET", key)
		}
	})
}

func TestStoppingGatewayEndsTheWait(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		p := g.dial()
		c.Leader().Kill()
		p.send(eval(checkDelete, "k", "a")...)
		time.Sleep(time.Minute)
		g.stopReading()
		if got := p.receive(); !matches(got, "-TRYAGAIN…") {
			t.Errorf("got %q", got)
		}
	})
}

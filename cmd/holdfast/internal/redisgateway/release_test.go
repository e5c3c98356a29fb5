package redisgateway

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/wire"
)

// A tap watches the requests of a gateway that runs one command at a time, so that each write has one frame.
type tap struct {
	mu       sync.Mutex
	paused   bool     // releases wait
	delaying bool     // releases go to delayed instead of the network
	delayed  [][]byte // frames
	ops      string   // of the requests for locks
}

// tap must be called before the gateway's first command.
func (g *gateway) tap() *tap {
	t := &tap{}
	g.wrap = func(conn net.Conn) net.Conn { return &tappedConn{Conn: conn, tap: t} }
	return t
}

func (t *tap) delay(on bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.delaying = on
}

func (t *tap) pause(on bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.paused = on
}

// takeOps returns the letters of the requests since its last call.
func (t *tap) takeOps() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	ops := t.ops
	t.ops = ""
	return ops
}

// deliver has the leader execute the delayed releases, and returns their number.
func (t *tap) deliver(c *virtual.Cluster) int {
	t.mu.Lock()
	frames := t.delayed
	t.mu.Unlock()

	raw, _ := c.WaitLeader().Dial2()
	for _, frame := range frames {
		raw.SendRaw(frame)
		raw.Next()
	}
	return len(frames)
}

type tappedConn struct {
	net.Conn
	*tap
}

func (c *tappedConn) Write(p []byte) (int, error) {
	op := wire.Op(p[0])
	c.mu.Lock()
	if op != wire.OpHello && op != wire.OpPing {
		c.ops += string(p[:1])
	}
	isRelease := op == wire.OpRelease || op == wire.OpAbandon
	for isRelease && c.paused {
		c.mu.Unlock()
		time.Sleep(time.Millisecond)
		c.mu.Lock()
	}
	delays := c.delaying && isRelease
	if delays {
		c.delayed = append(c.delayed, slices.Clone(p))
	}
	c.mu.Unlock()

	if delays {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// releases are the ways to end the lock "k" with the value "a", as batches of commands.
var releases = map[string][][]string{
	"script":      {eval(checkDelete, "k", "a")},
	"DELEX":       {{"DELEX", "k", "IFEQ", "a"}},
	"DEL":         {{"DEL", "k"}},
	"UNLINK":      {{"UNLINK", "k"}},
	"GETDEL":      {{"GETDEL", "k"}},
	"PEXPIRE":     {{"PEXPIRE", "k", "0"}},
	"transaction": {{"MULTI"}, {"DEL", "k"}, {"EXEC"}},
}

// Spring Integration has one value for all locks of a process. After a release has timed out, its next acquire adopts
// the old grant, and the release must not end that when the network delivers it after all.
func TestDelayedReleaseSparesAnAdoptedLock(t *testing.T) {
	type scenario struct {
		acquireAt, adoptAt string // the release goes to "gateway"
		adopt              []string
		failover           bool
	}
	retake := eval(takeOrRenew, "k", "a", "60000")
	scenarios := []scenario{
		{"gateway", "gateway", retake, false},
		{"gateway", "gateway", []string{"GET", "k"}, false},
		{"gateway", "other", retake, true},
		{"other", "other", retake, false},
		{"other", "other", strings.Fields("SET k a NX EX 60 GET"), false},
	}
	for name, release := range releases {
		for _, s := range scenarios {
			t.Run(fmt.Sprintf("%s/%s,%s,%s", name, s.acquireAt, s.adoptAt, s.adopt[0]), func(t *testing.T) {
				t.Parallel()
				withGateway(t, map[bool]int{false: 1, true: 3}[s.failover], func(t *testing.T, c *virtual.Cluster, g *gateway) {
					link := g.tap()
					at := map[string]*gateway{"gateway": g, "other": startGateway(t, c, "other", Config{})}
					at[s.acquireAt].dial().want(":1", retake...)

					link.delay(true)
					stuck := g.dial()
					for _, command := range release {
						stuck.send(command...)
					}
					time.Sleep(2 * time.Second)
					check(t, stuck.Close())
					time.Sleep(2 * slowCommand)
					link.delay(false)

					if got := at[s.adoptAt].dial().do(s.adopt...); got != ":1" && got != "$a" {
						t.Fatalf("the adoption got %q", got)
					}
					if s.failover {
						failOver(c)
					}
					if link.deliver(c) == 0 {
						t.Fatal("no release was delayed")
					}
					at["other"].dial().want("$-1", "SET", "k", "rival", "NX", "EX", "60")
					g.dial().want(":1", eval(checkDelete, "k", "a")...)
				})
			})
		}
	}
}

// Here TCP delays the release, and the gateway is still running it when the network heals.
func TestReleaseBehindAPartitionSparesAnAdoptedLock(t *testing.T) {
	for _, acquireAt := range []string{"gateway", "other"} {
		for _, closeIsLost := range []bool{false, true} {
			withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
				other := startGateway(t, c, "other", Config{})
				at := map[string]*peer{"gateway": g.dial(), "other": other.dial()}
				at[acquireAt].want(":1", eval(takeOrRenew, "k", "a", "60000")...)
				stuck := at["gateway"]
				stuck.want("+OK", "SET", "later", "a", "NX", "EX", "60") // its token shows the grant to be older than the release

				c.Net.Cut(g.host, c.Leader().Host)
				stuck.send(eval(checkDelete, "k", "a")...)
				time.Sleep(2 * time.Second)
				if closeIsLost {
					c.Net.Cut("app", g.host)
				}
				check(t, stuck.Close())
				at["other"].want(":1", extendLock...)

				time.Sleep(time.Second)
				c.Net.Heal()
				c.Net.Cut("app", g.host)
				time.Sleep(10 * time.Second)
				if got := at["other"].do("GET", "k"); got != "$a" {
					t.Errorf("acquired at %s, close lost: %v: the adopted lock has ended", acquireAt, closeIsLost)
				}
			})
		}
	}
}

// A driver may time out without closing its connection, and adopt the lock through another one to the same gateway.
func TestOverdueReleaseSparesALockAdoptedAtItsOwnGateway(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		startGateway(t, c, "other", Config{}).dial().want(":1", retakeLock...)
		stuck, again := g.dial(), g.dial()
		again.want("+OK", "SET", "later", "a", "NX", "EX", "60") // its token shows the grant to be older than the release

		// The name gives the release a session of its own, which connects late.
		connects := time.Now().Add(DefaultCommandTimeout + time.Second)
		g.wrap = func(conn net.Conn) net.Conn {
			time.Sleep(time.Until(connects))
			return conn
		}
		stuck.want("+OK", "CLIENT", "SETNAME", "slow")
		stuck.send(eval(checkDelete, "k", "a")...)
		time.Sleep(DefaultCommandTimeout)
		again.want(":1", extendLock...)

		if got := stuck.receive(); !matches(got, "-TRYAGAIN the release waited…") {
			t.Errorf("the release got %q", got)
		}
		again.want("$a", "GET", "k")
	})
}

// The gateway learns that the grant was renewed only when its caller has just left.
func TestSparedGrantIsNotReleasedForACallerThatLeft(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		stuck, other := g.dial(), startGateway(t, c, "other", Config{}).dial()
		stuck.want("+OK", "SET", "k", "a", "NX", "EX", "60")
		other.want(":1", extendLock...)
		stuck.send(eval(checkDelete, "k", "a")...)
		time.Sleep(virtual.DiskLatency / 2)
		check(t, stuck.Close())
		time.Sleep(time.Second)
		other.want("$a", "GET", "k")
	})
}

func TestDelayedReleaseEndsALockThatNobodyAdopted(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		link := g.tap()
		p, stuck := g.dial(), g.dial()
		p.want("+OK", "SET", "k", "a", "NX", "EX", "60")
		link.delay(true)
		stuck.send(eval(checkDelete, "k", "a")...)
		time.Sleep(2 * time.Second)
		check(t, stuck.Close())
		p.want("$-1", eval(takeOrRenew, "k", "rival", "60000")...)
		link.deliver(c)
		p.want("$-1", "GET", "k")
	})
}

// The driver resends the release to another gateway, and its caller then gets a new grant with the same value.
func TestDelayedReleaseSparesTheGrantAfterItsResend(t *testing.T) {
	for _, renewal := range []string{"", "EXPIRE k 90 -> :1"} {
		withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
			link := g.tap()
			stuck, other := g.dial(), startGateway(t, c, "other", Config{}).dial()
			stuck.play("SET k a NX EX 60 -> +OK\n" + renewal)
			link.delay(true)
			stuck.send(eval(checkDelete, "k", "a")...)
			time.Sleep(2 * time.Second)
			other.want(":1", eval(checkDelete, "k", "a")...)
			other.want("+OK", "SET", "k", "a", "NX", "EX", "60")

			// The first gateway still takes its caller to be waiting, and tries again.
			link.delay(false)
			link.deliver(c)
			if got := stuck.receive(); !matches(got, "-INDETERMINATE…") {
				t.Errorf("the first release got %q", got)
			}
			other.want("$a", "GET", "k")
		})
	}
}

// The letters are those of the protocol: O abandons and R releases, which commit, and W reads.
func TestRequestsOfARelease(t *testing.T) {
	const acquire, extend, read = "SET k a NX EX 60 -> +OK\n", "EXPIRE k 90 -> :1\n", "GET k -> $a\n"
	for _, tc := range []struct {
		name              string
		here, there       string // commands at the releasing gateway, and then at another one
		checked, plainDEL string
	}{
		{"never renewed", acquire, "", "O", "WO"},
		{"confirmed", acquire + read, "", "O", "WO"},
		{"renewed", acquire + extend, "", "R", "WR"},
		{"renewed at another gateway", acquire, extend, "OWR", "WR"},
		{"confirmed at another gateway", acquire, read, "OWR", "WR"},
		{"acquired at another gateway", "", acquire, "WO", "WO"},
		{"acquired and renewed at another gateway", "", acquire + extend, "WR", "WR"},
	} {
		for release, want := range map[string]string{"DELEX k IFEQ a": tc.checked, "DEL k": tc.plainDEL} {
			withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
				link := g.tap()
				p, other := g.dial(), startGateway(t, c, "other", Config{}).dial()
				p.play(tc.here)
				other.play(tc.there)
				link.takeOps()
				p.play(release + " -> :1")
				if got := link.takeOps(); got != want {
					t.Errorf("%s, %s: the requests were %s, want %s", tc.name, release, got, want)
				}
				p.play(release + " -> :0\nGET k -> $-1")
			})
		}
	}
}

// The leader dies at every phase of a release that takes two commits. A rival's lock survives, and so does the reply.
func TestReleaseOfASparedGrantSurvivesALeaderChange(t *testing.T) {
	for phase := time.Duration(0); phase < 4*virtual.DiskLatency; phase += virtual.DiskLatency / 2 {
		withGateway(t, 3, func(t *testing.T, c *virtual.Cluster, g *gateway) {
			p, other := g.dial(), startGateway(t, c, "other", Config{CommandTimeout: time.Minute}).dial()
			other.want("+OK", "SET", "k", "a", "NX", "EX", "60")
			p.want(":1", "EXPIRE", "k", "90")
			time.Sleep(virtual.Prompt)
			other.send(eval(checkDelete, "k", "a")...)
			time.Sleep(phase)
			for _, n := range c.Nodes {
				c.Net.Cut(n.Host, "other")
			}
			time.Sleep(virtual.Prompt)
			holder := map[string]string{"+OK": "$b", "$-1": "$-1"}[p.do("SET", "k", "b", "NX", "EX", "60")]
			failOver(c)
			if got := other.receive(); got != ":1" {
				t.Errorf("cut after %v: got %q", phase, got)
			}
			p.want(holder, "GET", "k")
		})
	}
}

// A caller that stays connected through a stall gets its release, unless the lock may have been adopted meanwhile.
func TestOverdueRelease(t *testing.T) {
	const acquire, extend = "SET k a NX EX 60 -> +OK\n", "EXPIRE k 90 -> :1\n"
	for _, tc := range []struct {
		name               string
		first, here, there string // commands at another gateway, at the releasing one, and at the other again
		reply              string
	}{
		{"renewed", "", acquire + extend, "", ":1"},
		{"acquired at another gateway", acquire, extend, "", ":1"},
		{"watched", "", acquire + "WATCH k -> +OK", "", ":1"},
		{"renewed at another gateway", "", acquire, extend, "-TRYAGAIN…"},
	} {
		withGateway(t, 3, func(t *testing.T, c *virtual.Cluster, g *gateway) {
			p, other := g.dial(), startGateway(t, c, "other", Config{}).dial()
			other.play(tc.first)
			p.play(tc.here)
			other.play(tc.there)
			release := eval(checkDelete, "k", "a")
			stall(c, 6*time.Second, func() {
				time.Sleep(2 * time.Second)
				p.send(release...)
			})
			if got := p.receive(); !matches(got, tc.reply) {
				t.Errorf("%s: got %q, want %q", tc.name, got, tc.reply)
			}
			if tc.reply != ":1" {
				p.want(":1", release...)
			}
			p.want("$-1", "GET", "k")
		})
	}
}

// A driver that times out during a stall closes its connection, and sends the release again.
func TestResentReleaseOfARenewedLockOutlastsAStall(t *testing.T) {
	withGateway(t, 3, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		first, second := g.dial(), g.dial()
		first.play("SET k a NX EX 60 -> +OK\nEXPIRE k 90 -> :1")
		release := eval(checkDelete, "k", "a")
		stall(c, 4*time.Second, func() {
			time.Sleep(2 * time.Second)
			first.send(release...)
			time.Sleep(3 * time.Second)
			check(t, first.Close())
			second.send(release...)
		})
		if got := second.receive(); got != ":1" {
			t.Errorf("got %q", got)
		}
		second.want("$-1", "GET", "k")
	})
}

package discovery

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

const ms = time.Millisecond

// A driver is a client whose random times are always at their upper limit.
type driver struct {
	*Finder
	t      *testing.T
	now    time.Duration
	status Status
}

func at(name string) Target { return Target{Name: name} }

func newDriver(t *testing.T, spread time.Duration, endpoints ...string) *driver {
	d := &driver{Finder: New(endpoints, func() float64 { return 1 }), t: t, now: time.Hour}
	d.status = Status{Urgent: true, Deadline: Never}
	d.LeaderView(spread)
	return d
}

// searching runs a test with a search that has just begun, once alone and once in the largest fleet.
func searching(t *testing.T, name, endpoints string, test func(*driver)) {
	for _, spread := range []time.Duration{0, maxSpread} {
		t.Run(fmt.Sprint(name, "/spread=", spread), func(t *testing.T) {
			d := newDriver(t, spread, strings.Fields(endpoints)...)
			d.BeginSearch(d.now)
			test(d)
		})
	}
}

// connect adds a standby session.
func (d *driver) connect(t Target, node uint64) *Session {
	d.DialEnded(t, node)
	d.status.Sessions = append(d.status.Sessions, Session{Target: t, Node: node, Standby: true})
	return &d.status.Sessions[len(d.status.Sessions)-1]
}

func (d *driver) fail(name string) {
	d.DialEnded(at(name), 0)
	d.Failed(at(name), d.now)
}

// answer lets a session reply to its probe.
func (d *driver) answer(session int, leader string) {
	s := &d.status.Sessions[session]
	s.Pinged = false
	d.FollowerView(s.Node, false, d.now)
	if leader != "" {
		d.LeaderNamed(leader, d.now)
	}
}

// expect follows the wake-ups until a plan has work, and checks that work and its time.
func (d *driver) expect(after time.Duration, want string) {
	d.t.Helper()
	var work []string
	began := d.now
	for d.now-began <= after {
		plan := d.Plan(d.status, d.now)
		for _, t := range plan.Dial {
			work = append(work, "dial "+t.Name)
		}
		for _, i := range plan.Probe {
			d.status.Sessions[i].Pinged = true
			work = append(work, "probe "+d.status.Sessions[i].Target.Name)
		}
		for _, name := range plan.Resolve {
			work = append(work, "resolve "+name)
		}
		if len(work) > 0 {
			break
		}
		d.now = plan.WakeAt
	}
	if got := strings.Join(work, ", "); got != want || d.now-began != after {
		d.t.Fatalf("%q after %v, want %q after %v", got, d.now-began, want, after)
	}
}

func TestSearch(t *testing.T) {
	searching(t, "one handshake for each address", "a b a c", func(d *driver) {
		d.expect(0, "dial a, dial b, dial c")
		d.LeaderNamed("x", d.now)
		d.expect(0, "dial x")
	})
	searching(t, "probes", "a b", func(d *driver) {
		d.connect(at("b"), 2)
		d.expect(0, "dial a, probe b")
		d.answer(0, "")
		d.BeginSearch(d.now) // another call
		d.expect(400*ms, "probe b")
		d.answer(0, "")
		d.EndSearch(d.now)
		d.BeginSearch(d.now)
		d.expect(0, "probe b")
	})
	searching(t, "hints are bounded", "a", func(d *driver) {
		for i := range maxHints {
			d.LeaderNamed(fmt.Sprint(i), d.now)
		}
		d.fail("3")
		d.LeaderNamed("x", d.now)
		d.expect(0, "dial a, dial 0, dial 1, dial 2, dial 4, dial 5, dial 6, dial 7, dial x")
		d.LeaderNamed("y", d.now) // every hint is being dialed
		d.fail("a")
		d.expect(20*ms, "dial a")
	})
}

func TestBackoff(t *testing.T) {
	retries := func(d *driver, pauses ...time.Duration) {
		d.t.Helper()
		for _, pause := range pauses {
			d.fail("a")
			d.expect(pause*ms, "dial a")
		}
	}
	searching(t, "grows and shrinks", "a", func(d *driver) {
		retries(d, 20, 40, 80)
		retries(d, slices.Repeat([]time.Duration{100}, 19)...)
		retries(d, 400, 400)
		d.fail("a")
		d.LeaderNamed("a", d.now)
		d.expect(20*ms, "dial a")
		d.fail("a")
		d.LeaderNamed("a", d.now) // no news
		d.expect(100*ms, "dial a")
		d.Served()
		retries(d, 20)
	})
	searching(t, "jitter", "a", func(d *driver) {
		d.random = func() float64 { return 0 }
		retries(d, 10, 20, 40, 50)
	})
	searching(t, "a leader that has redirected", "a b", func(d *driver) {
		d.connect(at("a"), 1)
		d.fail("a")
		d.expect(0, "dial b")
		d.expect(20*ms, "probe a")
	})
}

func TestSpare(t *testing.T) {
	searching(t, "a silent node", "a b", func(d *driver) {
		s := d.connect(at("a"), 1)
		s.Silent, s.SilentSince = true, d.now
		d.expect(0, "dial b")
		d.expect(400*ms, "dial a")
	})
	searching(t, "a slow session", "a b", func(d *driver) {
		s := d.connect(at("a"), 1)
		s.Silent, s.SilentSince, s.RoundTrip = true, d.now, 100*ms
		d.expect(0, "dial b")
		d.expect(800*ms, "dial a")
	})
	searching(t, "an IP changes its position", "all", func(d *driver) {
		d.Resolved("all", []string{"1", "2", "3"}, d.now)
		d.connect(Target{Name: "all", Index: 1}, 2)
		d.connect(Target{Name: "all", Index: 2}, 3)
		d.Resolved("all", []string{"2", "3"}, d.now)
		d.expect(0, "probe all, probe all")
	})
}

func TestBalancer(t *testing.T) {
	searching(t, "the only endpoint", "a", func(d *driver) {
		d.connect(at("a"), 1)
		d.expect(0, "dial a, probe a")
	})
	searching(t, "all endpoints lead to one node", "a b", func(d *driver) {
		d.connect(at("a"), 1)
		d.DialEnded(at("b"), 1)
		d.expect(0, "dial a, dial b, probe a")
	})
	for leader, redials := range map[string]bool{"unreachable": true, "follower": true, "endpoint": false, "reached": false} {
		searching(t, "the named address is "+leader, "follower endpoint", func(d *driver) {
			d.LeaderNamed("unreachable", d.now)
			d.LeaderNamed("reached", d.now)
			d.DialEnded(at("reached"), 3)
			d.connect(at("follower"), 1)
			d.expect(0, "dial endpoint, dial unreachable, dial reached, probe follower")
			d.answer(0, leader)
			d.expect(400*ms, "probe follower")
			d.answer(0, leader)
			if redials {
				d.expect(0, "dial follower")
			}
			d.expect(400*ms, "probe follower")
		})
	}
	searching(t, "the named address has failed", "old new", func(d *driver) {
		d.connect(at("old"), 1)
		d.connect(at("new"), 2)
		d.fail("new") // its handshake has just reached a follower
		d.answer(0, "x")
		d.answer(1, "x")
		d.expect(0, "dial x")
		d.now += 50 * ms
		if plan := d.Plan(d.status, d.now); len(plan.Dial) > 0 {
			d.t.Errorf("dials %v while the named address may still answer", plan.Dial)
		}
		d.fail("x")
		d.expect(0, "dial new")
	})
	searching(t, "no sign", "a b", func(d *driver) {
		d.connect(at("a"), 1)
		d.expect(0, "dial b, probe a")
		for range 3 {
			d.expect(3*time.Second+15*d.Spread(), "dial a")
			d.fail("a")
		}
	})
}

func TestMembers(t *testing.T) {
	searching(t, "after an ordinary leader change would have ended", "a", func(d *driver) {
		d.Members([]string{"a", "b", "c"})
		d.expect(0, "dial a")
		d.expect(time.Second+2*d.Spread(), "dial b, dial c")
	})
	searching(t, "the latest list counts", "a", func(d *driver) {
		d.Members([]string{"a", "b", "c"})
		d.Members([]string{"c", "d"})
		d.expect(0, "dial a")
		d.expect(time.Second+2*d.Spread(), "dial c, dial d")
	})
	searching(t, "a named leader is dialed at once, and stays", "a", func(d *driver) {
		d.Members([]string{"b", "c"})
		d.LeaderNamed("b", d.now)
		d.Members(nil)
		d.expect(0, "dial a, dial b")
	})
	searching(t, "the delay spans searches until a leader is found", "a", func(d *driver) {
		delay := time.Second + 2*d.Spread()
		d.Members([]string{"b"})
		d.expect(0, "dial a")
		d.EndSearch(d.now)
		d.now += delay
		d.BeginSearch(d.now)
		d.expect(0, "dial b")

		for _, leader := range []struct {
			name  string
			delay time.Duration
		}{{"b", 0}, {"x", delay}} {
			d.DialEnded(at("b"), 2)
			d.connect(at(leader.name), 2).Standby = false
			d.EndSearch(d.now)
			d.Plan(d.status, d.now)
			d.status.Sessions = nil
			d.BeginSearch(d.now)
			d.expect(leader.delay, "dial b")
		}
	})
	for event, happen := range map[string]func(*driver){
		"returns":  func(d *driver) { d.SetMoved(at("a"), false) },
		"is taken": func(d *driver) { d.Members([]string{"b"}) },
	} {
		searching(t, "not until a moved endpoint "+event, "a", func(d *driver) {
			d.Members([]string{"b"})
			d.expect(0, "dial a")
			d.SetMoved(at("a"), true)
			d.DialEnded(at("a"), 0)
			d.now += time.Minute
			d.expect(0, "dial a")
			happen(d)
			if plan := d.Plan(d.status, d.now); !slices.Contains(plan.Dial, at("b")) {
				t.Errorf("dialed %v", plan.Dial)
			}
		})
	}
	searching(t, "the longest backoff from the start", "a", func(d *driver) {
		d.Members([]string{"b"})
		d.expect(0, "dial a")
		d.expect(time.Second+2*d.Spread(), "dial b")
		d.fail("b")
		d.expect(Interval, "dial b")
	})
	t.Run("a session there neither stops nor slows the refills", func(t *testing.T) {
		d := newDriver(t, 0, "a")
		d.Members([]string{"b"})
		d.DialEnded(at("a"), 1)
		d.connect(at("b"), 1).Standby = false
		d.SessionEnded(d.now)
		for range 3 {
			d.expect(firstRefill*3/2, "dial a")
			d.fail("a")
		}
	})
	t.Run("no refill and no lookup", func(t *testing.T) {
		d := newDriver(t, 0, "a")
		d.Members([]string{"b"})
		d.connect(at("a"), 1)
		d.scheduleRefill(lastRefill, d.now)
		d.expect(lastRefill*3/2, "resolve a")
	})
}

func TestListen(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*driver)
		after  time.Duration
		work   string
	}{
		"idle waiter":    {func(*driver) {}, 3 * time.Second, "dial a, probe b"},
		"short wait":     {func(d *driver) { d.status.Deadline = d.now + 900*ms }, 300 * ms, "dial a, probe b"},
		"new call":       {func(d *driver) { d.status.Urgent = true }, 0, "dial a, probe b"},
		"announcement":   {func(d *driver) { d.FollowerView(2, true, d.now) }, 0, "dial a"},
		"no session":     {func(d *driver) { d.status.Sessions = nil }, 0, "dial a, dial b"},
		"silent standby": {func(d *driver) { d.status.Sessions[0].Silent = true }, 0, "dial a, dial b"},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDriver(t, time.Second, "a", "b")
			d.connect(at("b"), 2)
			d.status.Urgent = false
			d.BeginSearch(d.now)
			tc.change(d)
			d.expect(tc.after, tc.work)
		})
	}
}

func TestRefill(t *testing.T) {
	// untilLookups is the sum of the pauses up to the first of the longest kind.
	const untilLookups = (3 + 6 + 12 + 24 + 48 + 90) * time.Second
	t.Run("slows down", func(t *testing.T) {
		d := newDriver(t, 0, "a", "b")
		d.connect(at("a"), 1)
		d.LeaderNamed("hint", d.now)
		d.BeginSearch(d.now - time.Second)
		d.EndSearch(d.now)
		for _, pause := range []time.Duration{3, 6, 12, 24, 48} {
			d.expect(pause*time.Second, "dial b")
			d.DialEnded(at("b"), 0)
		}
		for range 2 {
			d.expect(90*time.Second, "dial b, resolve a, resolve b, resolve hint")
			d.DialEnded(at("b"), 0)
		}
		d.SessionEnded(d.now)
		d.expect(3*time.Second, "dial b")
	})
	t.Run("an excessive spread", func(t *testing.T) {
		d := newDriver(t, time.Hour, "a")
		d.SessionEnded(d.now)
		d.expect(33*time.Second, "dial a")
	})
	t.Run("nodes without standby sessions", func(t *testing.T) {
		d := newDriver(t, 0, "a")
		d.subscribed = false
		d.SessionEnded(d.now)
		d.expect(untilLookups, "resolve a")
	})
	t.Run("a name regains an address", func(t *testing.T) {
		d := newDriver(t, 0, "all")
		d.Resolved("all", []string{"1", "2"}, d.now)
		d.connect(at("all"), 1)
		d.Resolved("all", []string{"1"}, d.now)
		d.expect(3*time.Second, "resolve all")
		d.Resolved("all", []string{"1", "3"}, d.now)
		d.expect(3*time.Second, "dial all")
	})
}

func TestLastKnownAddresses(t *testing.T) {
	former := Target{Name: "a", Former: true}
	notFound := func(d *driver) {
		d.expect(0, "dial a") // and it stays in flight, so any further dial is that of the former address
		d.NotFound("a", []string{"10.0.0.1:1"})
	}
	searching(t, "dialed soon, whatever the nodes name", "a", func(d *driver) {
		notFound(d)
		d.Members(nil)
		d.LeaderNamed("a", d.now)
		d.expect(100*ms, "dial a")
		d.DialEnded(former, 0)
		d.Failed(former, d.now)
		d.NotFound("a", []string{"10.0.0.1:1"})
		d.expect(400*ms, "dial a")
	})
	searching(t, "names a limited number of members", "a", func(d *driver) {
		for _, name := range strings.Fields("a b b c d e f g h i j k") {
			d.MemberNamed(name)
		}
		members := ""
		for _, a := range d.Addresses() {
			if a.Member {
				members += a.Name
			}
		}
		if members != "bcdefghij" {
			d.t.Errorf("the members are %q", members)
		}
	})
	searching(t, "may be a load balancer", "a", func(d *driver) {
		d.Resolved("a", []string{"10.0.0.1:1"}, d.now)
		d.connect(at("a"), 1).Pinged = true
		notFound(d)
		d.expect(time.Second+2*d.spread, "dial a")
	})
	for name, c := range map[string]struct {
		event func(*driver)
		want  string
	}{
		"a redirect":       {func(d *driver) { d.LeaderNamed("m", d.now) }, "x y"},
		"a later answer":   {func(d *driver) { d.NotFound("m", []string{"y"}) }, "y"},
		"an unknown name":  {func(d *driver) { d.NotFound("gone", []string{"z"}) }, "x y"},
		"a fresh answer":   {func(d *driver) { d.Resolved("m", []string{"x", "y"}, d.now) }, ""},
		"a removed member": {func(d *driver) { d.Members(nil) }, ""},
	} {
		searching(t, "after "+name, "a", func(d *driver) {
			d.Members([]string{"m"})
			d.NotFound("m", []string{"x", "y"})
			c.event(d)
			var ips []string
			for _, a := range d.Addresses() {
				if a.Former && a.Member {
					ips = append(ips, a.IP)
				}
			}
			if got := strings.Join(ips, " "); got != c.want {
				d.t.Errorf("the former addresses are %q, want %q", got, c.want)
			}
		})
	}
}

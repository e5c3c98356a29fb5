package recovery

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// recoveredAlone has recovered from n1 while n2 and n3 were off.
func recoveredAlone(t *testing.T) *fakeSite {
	s := newSite(t, 3)
	s.turnOff("n2", "n3")
	s.safeFrom = s.now.Add(lease)
	if err := Run(OnHosts(s), Request{Lost: []string{"n2", "n3"}}); err != nil {
		t.Fatal(err)
	}
	return s
}

// returnEmpty brings a host back with a new disk, its old settings and a disabled service.
func (s *fakeSite) returnEmpty(id string) {
	s.wipe(id)
	s.host(id).noSSH = false
}

func (s *fakeSite) returnAsStray(id string) {
	s.returnEmpty(id)
	s.boot(id)
}

// returnJoining leaves a node that joins with the next boot.
func (s *fakeSite) returnJoining(id string) {
	s.returnEmpty(id)
	s.host(id).Running = true
	s.host(id).Data[""] = Data{Incarnation: id}
}

// returns are the states in which the command can find a host that was absent. A voter that leads differs only within
// Site.Remove, which TestRecoverySlips covers with real nodes.
var returns = map[string]func(s *fakeSite, id string){
	"absent":   func(*fakeSite, string) {},
	"old data": func(s *fakeSite, id string) { s.host(id).noSSH = false },
	"old node": func(s *fakeSite, id string) { s.boot(id) },
	"disabled": (*fakeSite).returnEmpty,
	"booting":  (*fakeSite).returnEmpty,
	"joining":  (*fakeSite).returnJoining,
	"voting":   (*fakeSite).returnAsStray,
	"slow to join": func(s *fakeSite, id string) {
		s.returnJoining(id)
		s.host(id).slowToJoin = true
	},
	"voting and pushed": func(s *fakeSite, id string) {
		s.returnAsStray(id)
		_ = s.Push(id)
	},
	"pushed and booting": func(s *fakeSite, id string) {
		s.returnEmpty(id)
		_ = s.Push(id)
	},
	"not installed": func(s *fakeSite, id string) {
		s.returnEmpty(id)
		s.host(id).DataDir = ""
	},
}

// order is one order of events. Changes are counted from 1.
type order struct {
	n2, n3 string // keys of returns
	joinAt int    // the change before which booting and joining nodes become voters
	failAt int
	how    failure
}

func joinsLater(state string) bool {
	return strings.HasSuffix(state, "booting") || state == "joining" || state == "slow to join"
}

var advisedStart = regexp.MustCompile(`on (n\d) systemctl restart`)

// try returns the number of changes in the first run.
func (o order) try(t *testing.T) (changes int) {
	defer func() {
		if t.Failed() {
			t.Fatalf("in the order %+v", o)
		}
	}()
	s := recoveredAlone(t)
	returns[o.n2](s, "n2")
	returns[o.n3](s, "n3")
	s.changes = nil
	s.failAt = o.failAt
	s.failure = o.how
	isSlow := s.host("n2").slowToJoin || s.host("n3").slowToJoin
	s.beforeChange = func() {
		if !isSlow && !s.hasLeader(s.host("n1")) {
			t.Fatalf("the service is interrupted after %q", s.changes)
		}
		for id, state := range map[string]string{"n2": o.n2, "n3": o.n3} {
			isDisabled := slices.Contains(s.changes, "disable "+id) && !s.host(id).Running
			if joinsLater(state) && len(s.changes)+1 == o.joinAt && !isDisabled {
				s.boot(id)
			}
		}
	}
	err := Run(OnHosts(s), Request{})
	changes = len(s.changes)
	isInterrupted := o.failAt <= changes
	s.failAt = 0
	s.beforeChange = nil

	if !s.hasLeader(s.host("n1")) {
		// That takes a node that joins right before its stop, and an interruption before it is started again.
		joinedRightBefore := o.joinAt <= changes && strings.HasPrefix(s.changes[o.joinAt-1], "stop")
		restartFailed := isInterrupted && (o.how == killed || strings.HasPrefix(s.changes[o.failAt-1], "start unchanged"))
		if !joinedRightBefore || !restartFailed {
			t.Fatalf("no quorum after %q", s.changes)
		}
		advice := s.run(Request{Lost: []string{"n2", "n3"}}, "nothing was stopped: a quorum still has its data")
		s.boot(advisedStart.FindStringSubmatch(advice.Error())[1])
	}
	if isInterrupted {
		err = Run(OnHosts(s), Request{})
	}

	if err != nil || len(s.formed) != 1 {
		t.Fatalf("error %v, and clusters %v", err, s.formed)
	}
	for _, h := range s.hosts {
		isComplete := s.hasLeader(h) && h.from == s.saved && !s.grantsFrom(h).Before(s.safeFrom)
		if !h.noSSH && !isComplete {
			t.Fatalf("%+v is no voter with the recovery's settings", h)
		}
	}
	return changes
}

func TestAddingHostsKeepsTheQuorum(t *testing.T) {
	const never = 1000
	orders := 0
	for n2 := range returns {
		for n3 := range returns {
			if n2 == "old node" && n3 == "old node" {
				continue // two clusters, as in TestAfterARecovery
			}
			if testing.Short() && n3 != "absent" {
				continue
			}
			lastJoin := 1
			if joinsLater(n2) || joinsLater(n3) {
				lastJoin = order{n2, n3, never, never, failsBefore}.try(t)
			}
			for joinAt := 1; joinAt <= lastJoin; joinAt++ {
				changes := order{n2, n3, joinAt, never, failsBefore}.try(t)
				for failAt := 1; failAt <= changes; failAt++ {
					for _, how := range []failure{failsBefore, failsAfter, killed} {
						order{n2, n3, joinAt, failAt, how}.try(t)
						orders++
					}
				}
			}
		}
	}
	t.Log(orders, "orders with an interruption")
}

func (s *fakeSite) wantChanges(want string) {
	s.Helper()
	if got := strings.Join(s.changes, ", "); got != want {
		s.Errorf("changes: %s\nwant: %s", got, want)
	}
}

func TestRefusedRemovalStopsNothing(t *testing.T) {
	s := recoveredAlone(t)
	s.returnAsStray("n2")
	s.returnAsStray("n3")
	s.turnOff("n3")
	if err := s.run(Request{}, "left n2 with its old settings"); !errors.As(err, new(Refusal)) {
		t.Error(err)
	}
	s.wantChanges("save, start n1, disable n2, remove n2")

	s.host("n3").noSSH = false // stopped, but still a voter
	_ = s.run(Request{}, "voters: n1 n2 n3\n.*OK$")
}

func TestDisabledNodeIsNotStartedWithItsOldSettings(t *testing.T) {
	s := recoveredAlone(t)
	s.returnEmpty("n2")
	s.failAt = 3
	_ = s.run(Request{}, "left n2 with its old settings")
	s.wantChanges("save, disable n2, remove n2")
	_ = s.run(Request{}, "OK$")
}

func TestStrayDataIsNoOldCluster(t *testing.T) {
	s := recoveredAlone(t)
	s.returnAsStray("n2")
	s.edit("n2", "", func(d *Data) { d.LastWrite = s.now.Add(time.Hour) })
	_ = s.run(Request{}, "OK$")
	if out := s.output.String(); strings.Contains(out, "warning") {
		t.Errorf("want no warning:\n%s", out)
	}
}

func TestStrayWithoutSSH(t *testing.T) {
	s := recoveredAlone(t)
	s.returnAsStray("n2")
	s.host("n2").noSSH = true
	_ = s.run(Request{}, "n2 runs as a member.*leave it on.*Still missing: n3.*OK$")
}

func TestHostChangesAfterTheFirstLook(t *testing.T) {
	for want, event := range map[string]func(*fakeSite){
		"voters: n1 n2\n.*OK$":  func(s *fakeSite) { s.boot("n2") },
		"n2: no report; repeat": func(s *fakeSite) { s.turnOff("n2") },
	} {
		s := recoveredAlone(t)
		s.returnEmpty("n2")
		_ = s.Push("n2")
		s.onSave = func() { event(s) }
		_ = s.run(Request{}, want)
		if slices.Contains(s.changes, "stop n2") || slices.Contains(s.changes, "push n2") {
			t.Errorf("changes: %q", s.changes)
		}
	}
}

func TestSecondLossWhileAHostIsAdded(t *testing.T) {
	s := recoveredAlone(t)
	s.boot("n2")
	_ = s.run(Request{}, "OK$")
	s.returnEmpty("n3")
	s.onSave = func() { s.wipe("n2") }
	_ = s.run(Request{Lost: []string{"n2", "n3"}}, "has lost its leader")
}

// A push and a restart of a stray take the quorum away, but its data still has the vote.
func TestQuorumWithAStray(t *testing.T) {
	s := recoveredAlone(t)
	s.returnAsStray("n2")
	s.host("n2").Running = false
	s.host("n2").DataDir = s.saved.In(base)
	s.boot("n2")
	_ = s.run(Request{Lost: []string{"n2", "n3"}}, "push nothing.*set data-dir to /data in .*on n2 systemctl restart")
	s.wantChanges("")

	_ = s.run(Request{Lost: []string{"n3"}, Reverted: []string{"n2"}}, "survivor +n1.*OK$")
}

func TestOlderCopyAddsNoHost(t *testing.T) {
	s := recoveredAlone(t)
	s.host("n1").copy.StepsBack = []string{"is older"}
	_ = s.run(Request{}, "OK$") // there is no host to add
	s.boot("n2")
	_ = s.run(Request{}, "compared with n1, this directory is older")
	s.wantChanges("")

	// The mirror case: the host has missed a change while it was off.
	s.host("n2").copy = s.host("n1").copy
	s.host("n1").copy = Comparison{}
	_ = s.run(Request{}, "OK$")
}

func TestOnlyNodesThatStartNeedValidSettings(t *testing.T) {
	s := recoveredAlone(t)
	s.returnAsStray("n2")
	s.host("n1").StartProblem = "open port"
	s.host("n2").StartProblem = "open port"
	checkNothingStopped(s, s.run(Request{}, "n2 could not start"))
	s.host("n2").StartProblem = ""
	_ = s.run(Request{}, "voters: n1 n2\n.*OK$")
}

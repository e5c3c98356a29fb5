package recovery

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/backup"
)

// lostQuorum has five nodes: n1 runs, n2 is stopped, n3 and n4 have lost their disks, and n5 is off.
func lostQuorum(t *testing.T) (*fakeSite, Request) {
	s := newSite(t, 5)
	s.wipe("n3", "n4")
	s.turnOff("n5")
	s.boot("n1")
	return s, Request{Lost: []string{"n3", "n4", "n5"}}
}

func backups(node, clusterID string, index uint64, taken time.Time) []Backup {
	return []Backup{{File: "b.tar", Manifest: backup.Manifest{Node: node, ClusterID: clusterID, Index: index, Taken: taken, LongestLeaseMS: 3600e3}}}
}

type variant struct {
	want   string
	change func(*fakeSite, *Request)
}

func onN2(change func(*Data)) func(*fakeSite, *Request) {
	return func(s *fakeSite, _ *Request) { s.edit("n2", "", change) }
}

// during makes something happen while the operator reads a question.
func during(question int, event func(*fakeSite) error) func(*fakeSite, *Request) {
	return func(s *fakeSite, _ *Request) {
		s.onAsk = func() error {
			if s.questions != question {
				return nil
			}
			return event(s)
		}
	}
}

func decline(*fakeSite) error { return Refusal("declined") }

func runVariants(t *testing.T, variants map[string]variant, check func(*fakeSite, error)) {
	for name, v := range variants {
		t.Run(name, func(t *testing.T) {
			s, r := lostQuorum(t)
			v.change(s, &r)
			check(s, s.run(r, v.want))
		})
	}
}

func TestRefusalsThatStopNothing(t *testing.T) {
	runVariants(t, map[string]variant{
		"leader":        {"is the leader", func(s *fakeSite, _ *Request) { s.boot("n2", "n5") }},
		"quorum":        {`start n1 n2 n5"`, func(s *fakeSite, _ *Request) { s.boot("n5") }},
		"missing files": {"Missing files", func(s *fakeSite, _ *Request) { s.host("n1").filesMissing = true }},
		"old release":   {"stopped: n3: no report", func(s *fakeSite, _ *Request) { s.host("n3").oldRelease = true }},
		"no ssh":        {"n1 is running, but ssh", func(s *fakeSite, _ *Request) { s.host("n1").noSSH = true }},
		"no status":     {"status is unknown", func(s *fakeSite, _ *Request) { s.host("n1").noAdmin = true }},
		"other dir":     {"has the data-dir /srv", func(s *fakeSite, _ *Request) { s.host("n2").DataDir = "/srv" }},
		"unnamed":       {"--lost n3,n4,n5$", func(_ *fakeSite, r *Request) { r.Lost = r.Lost[:1] }},
		"misnamed":      {"--lost names n2", func(_ *fakeSite, r *Request) { r.Lost = append(r.Lost, "n2") }},
		"wrong names":   {"--lost n3,n4,n5$", func(_ *fakeSite, r *Request) { r.Lost = []string{"n1", "n2"} }},
		"all named": {"--lost names n1 n2", func(s *fakeSite, r *Request) {
			s.boot("n2")
			r.Lost = append(r.Lost, "n1", "n2")
		}},
		"older copy": {"compared with n2", func(s *fakeSite, _ *Request) { s.host("n2").copy.StepsBack = []string{"is older"} }},
		"other secret": {"compared with n1", func(s *fakeSite, _ *Request) {
			s.host("n1").copy.OtherSecrets = []string{"has another secret"}
			s.host("n2").copy = s.host("n1").copy
		}},
		"revocation":    {"revocation that n3 has", func(s *fakeSite, _ *Request) { s.host("n3").copy.UndoesRevocation = true }},
		"no survivor":   {"Rebuild", func(_ *fakeSite, r *Request) { r.Reverted = []string{"n1", "n2"} }},
		"past time":     {"has passed", func(s *fakeSite, r *Request) { r.Until = s.now }},
		"distant time":  {"more than 30 days", func(s *fakeSite, r *Request) { r.Until = s.now.AddDate(0, 0, 31) }},
		"open port":     {"n3 could not start .*: open port", func(s *fakeSite, _ *Request) { s.host("n3").StartProblem = "open port" }},
		"unknown voter": {"n5 is a voter", func(s *fakeSite, _ *Request) { s.hosts = s.hosts[:4] }},
		"corrupt":       {"no usable data for n2", onN2(func(d *Data) { d.Problem = "corrupt" })},
		"other cluster": {"Two clusters", onN2(func(d *Data) { d.ClusterID = "other" })},
		"superseded":    {"given way", onN2(func(d *Data) { d.Superseded = true })},
		"recovered by hand": {"/data/recovered,", func(s *fakeSite, _ *Request) {
			s.host("n3").Data["/recovered"] = Data{ClusterID: "new"}
		}},
		"declined": {"declined", during(1, decline)},
		"leader by now": {"is the leader", during(1, func(s *fakeSite) error {
			s.boot("n2", "n5")
			return nil
		})},
	}, checkNothingStopped)
}

func checkNothingStopped(s *fakeSite, err error) {
	if !errors.As(err, new(Refusal)) || len(s.changes) > 0 {
		s.Errorf("error %v after %q", err, s.changes)
	}
}

func TestRefusalsThatStartNothing(t *testing.T) {
	runVariants(t, map[string]variant{
		"newer backup": {"is newer.*Rebuild", func(s *fakeSite, r *Request) { r.Backups = backups("n5", "old", 101, s.now) }},
		"newer memory": {"is newer", func(s *fakeSite, _ *Request) { s.rescued = backups("n3", "old", 101, s.now) }},
		"backup of a later cluster": {"Two clusters", func(s *fakeSite, r *Request) {
			r.Backups = backups("n5", "new", 1, s.now.Add(time.Hour))
		}},
		"edit on a host": {"overrides .* on n3", func(s *fakeSite, _ *Request) { s.host("n3").ignoresPush = true }},
		"declined":       {`declined.*cluster.sh start n1 n2 n3 n4"$`, during(2, decline)},
		"old node boots": {"n5 has been started", func(s *fakeSite, _ *Request) { s.onSave = func() { s.boot("n5") } }},
		"runs again": {"found n2 running", during(2, func(s *fakeSite) error {
			s.boot("n2")
			return nil
		})},
		"has run again": {"since the plan", during(2, func(s *fakeSite) error {
			s.edit("n1", "", func(d *Data) { d.Index++ })
			return nil
		})},
	}, func(s *fakeSite, err error) {
		if !errors.As(err, new(Refusal)) || len(s.formed) > 0 {
			s.Errorf("error %v after %q", err, s.changes)
		}
	})
}

func TestPlans(t *testing.T) {
	runVariants(t, map[string]variant{
		"usual":             {"survivor +n1.*longer one\n +pause +6m0s .*lease plus a minute.*--once.*missing: n5.*in 6m0s", func(*fakeSite, *Request) {}},
		"check of the jobs": {"recovered: .*Before grants resume, check.*its token.*renews.*pause end.*longer pause", func(*fakeSite, *Request) {}},
		"term before index": {"survivor +n2", onN2(func(d *Data) { d.Term++ })},
		"another's lease":   {"in 2h1m0s", onN2(func(d *Data) { d.LongestLease = 2 * time.Hour })},
		"diverged":          {"longer one\n +pause +24h1m0s", onN2(func(d *Data) { d.Diverged = true })},
		"other rules": {"warning: access.yaml differs .* n2,", func(s *fakeSite, _ *Request) {
			s.host("n2").copy = Comparison{OtherRules: true, OtherSecrets: []string{"has another secret"}}
		}},
		"wrong clock":       {"in 6m0s", func(s *fakeSite, _ *Request) { s.host("n4").skew = time.Hour }},
		"backup's lease":    {"in 1h1m0s", func(s *fakeSite, r *Request) { r.Backups = backups("n5", "old", 100, s.now) }},
		"ancestor's backup": {"warning: b.tar has cluster ID older", func(s *fakeSite, r *Request) { r.Backups = backups("n5", "older", 999, s.now.Add(-time.Hour)) }},
		"own time":          {"warning: for 6m0s.*themselves in 2m0s", func(s *fakeSite, r *Request) { r.Until = s.now.Add(2 * time.Minute) }},
		"stored pause":      {"earlier pause has that much left.*in 3h0m0s", onN2(func(d *Data) { d.PauseLeft = 3 * time.Hour })},
		"no pause":          {"at once.warning: for 6m0s", func(_ *fakeSite, r *Request) { r.NoPause = true }},
		"reverted and diverged": {"longer one\n +pause +24h1m0s", func(s *fakeSite, r *Request) {
			r.Reverted = []string{"n1"}
			s.edit("n2", "", func(d *Data) { d.Diverged = true })
		}},
		"reverted": {"survivor +n2.*lease +24h.*recorded longest lease of 5m0s.*in 24h1m0s", func(_ *fakeSite, r *Request) {
			r.Reverted = []string{"n1"}
		}},
		"reverted with a rescued backup": {"survivor +n2.*lease +24h.*recorded longest lease of 1h0m0s", func(s *fakeSite, r *Request) {
			r.Reverted = []string{"n1"}
			s.rescued = backups("n1", "old", 100, s.now)
		}},
		"reverted in a pause": {"longer one\n +pause +24h1m0s", func(s *fakeSite, r *Request) {
			r.Reverted = []string{"n1"}
			s.edit("n2", "", func(d *Data) { d.PauseLeft = 3 * time.Hour })
		}},
		"replaced voter": {"survivor +n1", func(s *fakeSite, r *Request) {
			r.Lost = r.Lost[:2]
			s.host("n5").noSSH = false
			s.edit("n5", "", func(d *Data) { d.Incarnation = "former" })
		}},
		"colleague was faster": {"from n1 already", during(1, func(s *fakeSite) error {
			return Run(OnHosts(s), Request{Lost: []string{"n3", "n4", "n5"}})
		})},
	}, checkOneFormed)
}

func checkOneFormed(s *fakeSite, err error) {
	if err != nil || len(s.formed) != 1 {
		s.Errorf("error %v, and clusters %v", err, s.formed)
	}
}

// forEachInterruption runs a test after each number of steps, with the same and with another copy of the directory.
func forEachInterruption(t *testing.T, test func(*fakeSite, Request)) {
	forEachInterruptionOf(t, func(*fakeSite, *Request) {}, test)
}

func forEachInterruptionOf(t *testing.T, prepare func(*fakeSite, *Request), test func(*fakeSite, Request)) {
	whole, r := lostQuorum(t)
	prepare(whole, &r)
	_ = whole.run(r, "OK$")
	for i, step := range whole.changes {
		for _, dir := range []string{"same", "copy"} {
			t.Run(fmt.Sprint(step, "/", dir), func(t *testing.T) {
				s, r := lostQuorum(t)
				prepare(s, &r)
				s.safeFrom = s.now.Add(lease)
				s.failAt = i + 1
				_ = s.run(r, "interrupted$")
				if dir == "copy" {
					s.saved = ""
				}
				test(s, r)
				if len(s.formed) > 1 {
					t.Errorf("several clusters have formed: %v", s.formed)
				}
			})
		}
	}
}

func TestRepeatCompletes(t *testing.T) {
	for name, meanwhile := range map[string]func(*fakeSite){
		"at once":         func(*fakeSite) {},
		"after the pause": func(s *fakeSite) { s.now = s.now.Add(time.Hour) },
		"nodes started":   func(s *fakeSite) { s.boot("n4", "n3", "n2", "n1") },
		"old cluster served": func(s *fakeSite) {
			if len(s.formed) == 0 {
				s.now = s.now.Add(time.Hour)
				s.safeFrom = s.now.Add(lease)
				s.edit("n2", "", func(d *Data) { d.Index = 200 })
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			forEachInterruption(t, func(s *fakeSite, r Request) {
				meanwhile(s)
				_ = s.run(r, "voters: n1 n2 n3 n4\n.*OK$")
				if n2 := s.host("n2"); n2.Data[n2.from].Index < n2.Data[""].Index {
					s.Error("the cluster lacks entries that n2 had")
				}
				s.boot("n5")
				_ = s.run(Request{}, "voters: n1 n2 n3 n4 n5\n.*OK$")
				if slices.Contains(s.changes, "push n1") {
					s.Error("a running member got new files")
				}
			})
		})
	}
}

func TestRepeatWithoutTheSurvivor(t *testing.T) {
	forEachInterruption(t, func(s *fakeSite, r Request) {
		if s.host("n2").Running {
			return // it has joined, so this is a second loss
		}
		want := "survivor +n2.*OK$"
		if s.saved != "" || s.host("n2").DataDir != base {
			want = "recovered from n1 before"
		}
		s.turnOff("n1")
		r.Lost = append(r.Lost, "n1")
		_ = s.run(r, want)
	})
}

func TestRepeatRemembersARevert(t *testing.T) {
	s := newSite(t, 3)
	r := Request{Reverted: []string{"n1", "n2"}}
	during(2, decline)(s, &r)
	_ = s.run(r, `declined.*cluster.sh start n3"$`)
	_ = s.run(Request{}, "delete the file REVERTED.*survivor +n3.*in 24h1m0s.*OK$")

	// The nodes may have been reverted again, and have elected a leader.
	_ = s.run(r, "stop all nodes yourself, and repeat the command$")
}

func TestRepeatKeepsALongerPause(t *testing.T) {
	s, r := lostQuorum(t)
	longer := r
	longer.Until = s.now.Add(9 * time.Hour)
	s.safeFrom = longer.Until
	s.failAt = 7 // the first push
	_ = s.run(longer, "interrupted$")
	_ = s.run(r, "OK$")
}

func TestResumePausesAfterTheOldClusterHasServed(t *testing.T) {
	for diverged, end := range map[bool]string{false: "6m0s", true: "24h1m0s"} {
		s := newSite(t, 3)
		s.turnOff("n2", "n3")
		_ = s.run(Request{Lost: []string{"n2", "n3"}}, "OK$")
		s.host("n1").Running = false

		s.now = s.now.Add(time.Hour)
		s.edit("n2", "", func(d *Data) { d.LastWrite = s.now.Add(-margin / 2) })
		s.edit("n3", "", func(d *Data) {
			d.LastWrite = s.now
			d.Diverged = diverged
		})
		s.host("n2").noSSH = false
		s.boot("n3")
		s.safeFrom = s.now.Add(lease)
		_ = s.run(Request{}, "once more.*themselves in "+end+".*OK$")
	}
}

func TestAfterARecovery(t *testing.T) {
	s := newSite(t, 3)
	r := Request{Lost: []string{"n2", "n3"}}
	s.turnOff("n2", "n3")
	_ = s.run(r, "OK$")
	s.host("n1").Running = false
	_ = s.run(r, "already.*OK$")
	checkOneFormed(s, nil)

	s.boot("n2", "n3")
	_ = s.run(r, "Two clusters")
	s.host("n3").Running = false
	s.edit("n3", "", func(d *Data) { d.LastWrite = s.now.Add(time.Hour) })
	_ = s.run(r, "already.*old data of n3.*holdfast pause 1h6m0s.*voters: n1 n2 n3\n")

	s.now = s.now.Add(2 * time.Hour)
	s.host("n3").Running = false
	_ = s.run(r, `data\nrecovered: .*voters: n1 n2\n.*start n3"$`)
	s.host("n2").Running = false
	_ = s.run(r, "a quorum still has its data")

	s.now = s.now.Add(48 * time.Hour)
	s.wipe("n2", "n3")
	_ = s.run(r, `from-n1-\w+/recovered-from-n1-.*in 6m0s.*OK$`)
}

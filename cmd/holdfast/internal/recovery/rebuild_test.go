package recovery

import (
	"testing"
	"time"
)

// rebuilding adds a backup that is newer than both survivors of lostQuorum, and then makes another change.
func rebuilding(change func(*fakeSite, *Request)) func(*fakeSite, *Request) {
	return func(s *fakeSite, r *Request) {
		r.FromBackup = &backups("n5", "old", 101, s.now)[0]
		r.FromBackup.TableBytes = 1100
		r.FromBackup.Origin.Ancestors = "older oldest"
		change(s, r)
	}
}

func loseAll(s *fakeSite, r *Request) {
	r.Lost = []string{"n1", "n2", "n3", "n4", "n5"}
	s.wipe("n1", "n2", "n3", "n4")
}

func TestRebuildRefusals(t *testing.T) {
	runVariants(t, map[string]variant{
		"leader": {"is the leader", rebuilding(func(s *fakeSite, _ *Request) { s.boot("n2", "n5") })},
		"leader of a recovered cluster": {"is the leader of another cluster", rebuilding(func(s *fakeSite, r *Request) {
			_ = s.run(Request{Lost: r.Lost}, "OK$")
		})},
		"unnamed":       {"--lost n3,n4,n5$", rebuilding(func(_ *fakeSite, r *Request) { r.Lost = nil })},
		"as new":        {"n2 has log index 101.*not newer", rebuilding(onN2(func(d *Data) { d.Index = 101 }))},
		"other cluster": {"n2 has cluster ID olde,", rebuilding(onN2(func(d *Data) { d.ClusterID = "olde" }))},
		"missing files": {"Missing files", rebuilding(func(s *fakeSite, _ *Request) { s.host("n1").filesMissing = true })},
		"older copy":    {"revocation", rebuilding(func(s *fakeSite, _ *Request) { s.host("n3").copy.UndoesRevocation = true })},
		"past time":     {"has passed", rebuilding(func(s *fakeSite, r *Request) { r.Until = s.now })},
		"too large":     {"n4 has a memory budget", rebuilding(func(s *fakeSite, _ *Request) { s.host("n4").MemoryBudget = 999 })},
		"unused cluster": {"/data/recovered,", rebuilding(func(s *fakeSite, _ *Request) {
			s.host("n3").Data["/recovered"] = Data{ClusterID: "new"}
		})},
		"no host": {"no node has a disk", rebuilding(func(s *fakeSite, r *Request) {
			loseAll(s, r)
			s.turnOff(r.Lost...)
		})},
		"old release": {"release 0.13", rebuilding(func(s *fakeSite, _ *Request) {
			for _, h := range s.hosts {
				h.Rebuilds = false
			}
		})},
	}, checkNothingStopped)
}

func TestRebuildPlans(t *testing.T) {
	runVariants(t, map[string]variant{
		"no disk left": {"backup +b.tar.*written to n1.*01T01:01:00Z.*has no locks", rebuilding(loseAll)},
		"older quorum": {"voters: n1 n2 n3 n4 n5", rebuilding(func(s *fakeSite, r *Request) {
			s.host("n5").noSSH = false
			r.Lost = r.Lost[:2]
		})},
		"ancestor's disk": {"OK$", rebuilding(onN2(func(d *Data) { *d = Data{ClusterID: "older", Index: 999, Superseded: true} }))},
		"a disk's lease":  {"01T02:01:00Z", rebuilding(onN2(func(d *Data) { d.LongestLease = 2 * time.Hour }))},
		"no pause":        {"at once.warning: until", rebuilding(func(_ *fakeSite, r *Request) { r.NoPause = true })},
		"full table":      {"OK$", rebuilding(func(s *fakeSite, _ *Request) { s.host("n4").MemoryBudget = 1000 })},
		"reverted": {"02T00:01:00Z", rebuilding(func(s *fakeSite, r *Request) {
			s.edit("n2", "", func(d *Data) { d.ClusterID = "empty" })
			r.Reverted = []string{"n2"}
		})},
		"old release and corrupt disk": {"written to n3", rebuilding(func(s *fakeSite, r *Request) {
			s.host("n1").Rebuilds = false
			s.edit("n2", "", func(d *Data) { d.Problem = "corrupt" })
			r.Lost = append(r.Lost, "n2")
		})},
	}, checkOneFormed)
}

func TestRebuildPrefersANewerRescue(t *testing.T) {
	s, r := lostQuorum(t)
	rebuilding(loseAll)(s, &r)
	s.rescued = append(backups("n1", "old", 102, s.now), backups("n2", "old", 103, s.now)...)
	checkNothingStopped(s, s.run(r, "is newer.*103 against 101.*--from-backup b.tar;"))

	s.rescued = append(s.rescued, backups("n1", "child", 5, s.now)...)
	s.rescued[2].Origin.Ancestors = "old"
	checkNothingStopped(s, s.run(r, "is newer.*descends"))
}

func TestRebuildContinues(t *testing.T) {
	forEachInterruptionOf(t, rebuilding(loseAll), func(s *fakeSite, r Request) {
		_ = s.run(r, "voters: n1 n2 n3 n4\n.*OK$")
		if l := s.host("n1").from; l.parent() != "" {
			s.Errorf("the repeat has written another directory: %s", l)
		}
	})
}

func TestRebuildNeverReplacesItsResult(t *testing.T) {
	s, r := lostQuorum(t)
	rebuilding(func(*fakeSite, *Request) {})(s, &r)
	_ = s.run(r, "OK$")
	_ = s.run(r, "already.*OK$")

	for _, h := range s.hosts {
		h.Running = false
	}
	checkNothingStopped(s, s.run(r, "rebuilt from b.tar already"))
	r.Reverted = []string{"n1", "n2", "n3", "n4"}
	checkNothingStopped(s, s.run(r, "rebuilt from b.tar already"))
}

func TestSecondRebuild(t *testing.T) {
	s, r := lostQuorum(t)
	rebuilding(loseAll)(s, &r)
	_ = s.run(r, "OK$")
	loseAll(s, &r)
	s.failAt = 11 // the first start
	_ = s.run(r, `from-n1-\w+/recovered-from-n1-.*from this backup before.*interrupted$`)

	// The unstarted plan does not hide that the first rebuild has served.
	s.host("n5").noSSH = false
	_ = s.run(Request{Lost: r.Lost[:4]}, "recovered from n1 before")
	s.turnOff("n5")
	_ = s.run(r, "OK$")
}

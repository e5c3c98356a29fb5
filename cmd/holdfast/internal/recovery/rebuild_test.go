package recovery

import (
	"fmt"
	"regexp"
	"strings"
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
	}, checkNothingStopped)
}

func TestRebuildPlans(t *testing.T) {
	runVariants(t, map[string]variant{
		"no disk left": {"backup +b.tar.*written to n1.*pause +24h1m0s.*has no locks.*in 24h1m0s, at 2.*above 1h0m0s .*holdfast pause 1h1m0s", rebuilding(loseAll)},
		"low --max-lease": {"in 1h1m0s, at [^ ]+\nBefore grants resume", rebuilding(func(s *fakeSite, _ *Request) {
			for _, h := range s.hosts {
				h.MaxLease = 10 * time.Minute
			}
		})},
		"an absent host's higher --max-lease": {"pause +2h1m0s", rebuilding(func(s *fakeSite, _ *Request) {
			for _, h := range s.hosts {
				h.MaxLease = 10 * time.Minute
			}
			s.host("n5").MaxLease = 2 * time.Hour
		})},
		"older quorum": {"voters: n1 n2 n3 n4 n5", rebuilding(func(s *fakeSite, r *Request) {
			s.host("n5").noSSH = false
			r.Lost = r.Lost[:2]
		})},
		"ancestor's disk": {"OK$", rebuilding(onN2(func(d *Data) { *d = Data{ClusterID: "older", Index: 999, Superseded: true} }))},
		"a disk's lease":  {"in 24h1m0s.*holdfast pause 2h1m0s", rebuilding(onN2(func(d *Data) { d.LongestLease = 2 * time.Hour }))},
		"no pause":        {"at once.warning: for 24h1m0s", rebuilding(func(_ *fakeSite, r *Request) { r.NoPause = true })},
		"full table":      {"OK$", rebuilding(func(s *fakeSite, _ *Request) { s.host("n4").MemoryBudget = 1000 })},
		"reverted": {"in 24h1m0s, at [^ ]+\nBefore grants resume", rebuilding(func(s *fakeSite, r *Request) {
			s.edit("n2", "", func(d *Data) { d.ClusterID = "empty" })
			r.Reverted = []string{"n2"}
		})},
		"corrupt disk": {"written to n2", rebuilding(func(s *fakeSite, r *Request) {
			s.host("n1").Running = false
			s.edit("n1", "", func(d *Data) { d.Problem = "corrupt" })
			r.Lost = append(r.Lost, "n1")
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
	r.LostDir = s.saved.In(base)
	s.failAt = 11 // the first start
	_ = s.run(r, `from-n1-\w+/recovered-from-n1-.*interrupted$`)

	// The unstarted plan does not hide that the first rebuild has served.
	s.host("n5").noSSH = false
	_ = s.run(Request{Lost: r.Lost[:4]}, "recovered from n1 before")
	s.turnOff("n5")
	_ = s.run(r, "OK$")
}

// rebuiltOnN1 returns a cluster of three that serves on n1 alone after a rebuild, and the command line of that rebuild.
// n2 and n3 were off meanwhile, and have returned with empty disks.
func rebuiltOnN1(t *testing.T, r Request) (*fakeSite, Request) {
	s := newSite(t, 3)
	s.wipe("n1", "n2", "n3")
	s.turnOff("n2", "n3")
	r.FromBackup = &backups("n1", "old", 101, s.now)[0]
	_ = s.run(r, "voters: n1\n.*OK$")
	s.host("n2").noSSH = false
	s.host("n3").noSSH = false
	return s, r
}

var allThree = []string{"n1", "n2", "n3"}

const mayBeOnN1 = "rebuilt from b.tar before.* disks of n1, which"

func TestRepeatedRebuildWhileTheFounderReboots(t *testing.T) {
	for name, first := range map[string]Request{
		"lost":              {Lost: allThree},
		"reverted":          {Reverted: allThree},
		"lost and reverted": {Lost: allThree, Reverted: allThree[:1]},
	} {
		t.Run(name, func(t *testing.T) {
			s, r := rebuiltOnN1(t, first)
			s.turnOff("n1")
			checkNothingStopped(s, s.run(r, mayBeOnN1))

			s.boot("n1")
			r.Reverted = nil
			_ = s.run(r, "already.*voters: n1 n2 n3\n.*OK$")
			checkOneFormed(s, nil)
		})
	}
}

func TestLostDirNamesOneLoss(t *testing.T) {
	s, r := rebuiltOnN1(t, Request{Lost: allThree})
	s.turnOff("n1")
	dir := regexp.MustCompile(`Add --lost-dir (\S+)`).FindStringSubmatch(s.run(r, mayBeOnN1).Error())[1]
	for _, wrong := range []string{base, ".", strings.TrimPrefix(dir, base+"/"), "/other" + dir, dir + "/x", dir[:len(dir)-1]} {
		r.LostDir = wrong
		checkNothingStopped(s, s.run(r, mayBeOnN1+".*names another directory"))
	}

	s.now = s.now.Add(2 * time.Hour)
	r.LostDir = "/" + dir + "/"
	_ = s.run(r, "written to n2.*pause +24h1m0s.*voters: n2 n3\n.*OK$")

	s.turnOff("n2", "n3")
	s.host("n1").noSSH = false
	s.wipe("n1")
	checkNothingStopped(s, s.run(r, "disks of n2 n3, which.*--lost-dir "+dir+`/recovered-from-n2-\w+ only`))
}

func TestRepeatedRebuildAfterALaterRecovery(t *testing.T) {
	s, r := rebuiltOnN1(t, Request{Lost: allThree})
	r.LostDir = s.saved.In(base)
	_ = s.run(Request{}, "voters: n1 n2 n3\n")
	s.wipe("n2", "n3")
	_ = s.run(Request{Lost: allThree[1:]}, "OK$")

	s.wipe("n2", "n3")
	s.turnOff("n1")
	checkNothingStopped(s, s.run(r, mayBeOnN1+".*--lost-dir "+s.saved.In(base)+" only"))
}

// Only the hosts' settings name the rebuild, and cluster.yaml names a plan that a colleague has abandoned.
func TestRepeatedRebuildFromAnotherCopy(t *testing.T) {
	for _, saved := range []Lineage{"", "/recovered-from-n1-0123456789"} {
		s, r := rebuiltOnN1(t, Request{Lost: allThree})
		_ = s.run(r, "voters: n1 n2 n3\n")
		s.wipe("n2", "n3")
		s.turnOff("n1")
		s.saved = saved
		checkNothingStopped(s, s.run(r, mayBeOnN1))
	}
}

func TestSecondLossWithAFreshBackup(t *testing.T) {
	s, r := rebuiltOnN1(t, Request{Lost: allThree})
	n1 := s.host("n1")
	r.FromBackup = &backups("n1", n1.Data[n1.from].ClusterID, 7, s.now)[0]
	s.turnOff("n1")
	_ = s.run(r, "voters: n2 n3\n.*OK$")
}

// An unmounted volume looks like the new disk of a drill that uses one backup again. Only the operator can tell them apart.
func TestRepeatedRebuildOnEmptyDisks(t *testing.T) {
	s, r := rebuiltOnN1(t, Request{Lost: allThree})
	for range 3 {
		s.wipe(allThree...)
		checkNothingStopped(s, s.run(r, "may be on a volume that is not mounted.*--lost-dir "+s.saved.In(base)+" only"))
		r.LostDir = s.saved.In(base)
		_ = s.run(r, "voters: n1 n2 n3\n.*OK$")
	}
}

// n2 is reverted, and an earlier run has saved a backup from it that is newer than all other data.
func TestRescuedBackupOfARevertedNode(t *testing.T) {
	const (
		noWarning = `  pause [^\n]*\n(warning: (without|the backup has no)[^\n]*\n)*recovered:.*OK$`
		namesIt   = `Plan:.*count as reverted.*\n  'my rescue.tar', taken from n2 .*\n  b.tar, taken from n2 .*answer no.*OK$`
	)
	for name, c := range map[string]struct {
		change func(*Data)
		want   string
	}{
		"same cluster":         {func(*Data) {}, noWarning},
		"empty cluster":        {func(d *Data) { d.ClusterID = "empty" }, "is newer.*103 against.*--from-backup 'my rescue.tar';"},
		"unusable data":        {func(d *Data) { *d = Data{ClusterID: "empty", Problem: "corrupt"} }, namesIt},
		"no data, or no proof": {func(d *Data) { *d = Data{} }, namesIt},
	} {
		revert := func(s *fakeSite, r *Request) {
			s.edit("n2", "", c.change)
			r.Reverted = []string{"n2"}
			s.rescued = append(backups("n2", "old", 102, s.now), backups("n2", "old", 103, s.now)...)
			s.rescued[1].File = "my rescue.tar"
		}
		runVariants(t, map[string]variant{
			name + " in a recovery": {c.want, revert},
			name + " in a rebuild":  {c.want, rebuilding(revert)},
		}, func(*fakeSite, error) {})
	}

	withoutData := func(clusterID string, index uint64) func(*fakeSite, *Request) {
		return rebuilding(func(s *fakeSite, r *Request) {
			s.wipe("n2")
			r.Reverted = []string{"n2"}
			s.rescued = backups("n2", clusterID, index, s.now)
		})
	}
	runVariants(t, map[string]variant{
		"no newer":  {noWarning, withoutData("old", 101)},
		"unrelated": {noWarning, withoutData("other", 102)},
		"no question follows": {`b.tar, taken from n2 at \S+\nwarning.*OK$`, func(s *fakeSite, r *Request) {
			withoutData("old", 102)(s, r)
			r.Confirmed = true
		}},
	}, checkOneFormed)
}

func TestPrintedLostDirIsOneWord(t *testing.T) {
	s, r := rebuiltOnN1(t, Request{Lost: allThree})
	s.turnOff("n1")
	nodes := s.Look()
	for i := range nodes {
		nodes[i].DataDir = s.saved.In("/my data")
	}
	for _, r.LostDir = range []string{"", "/other"} {
		now, _ := assess(OnHosts(s), nodes, r)
		got := fmt.Sprint(now.checkEarlierRebuild())
		if want := "--lost-dir '" + nodes[0].DataDir + "' only"; !strings.Contains(got, want) {
			t.Errorf("want %q in: %s", want, got)
		}
	}
}

// Without names, "cluster.sh start" starts all nodes.
func TestNoAdviceStartsRevertedNodes(t *testing.T) {
	revertAll := rebuilding(func(s *fakeSite, r *Request) {
		r.Lost = nil
		r.Reverted = []string{"n1", "n2", "n3", "n4", "n5"}
		during(2, decline)(s, r)
	})
	runVariants(t, map[string]variant{"declined plan": {"changed no data: declined$", revertAll}}, func(*fakeSite, error) {})
}

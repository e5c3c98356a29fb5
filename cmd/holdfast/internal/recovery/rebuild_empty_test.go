package recovery

import (
	"strings"
	"testing"
	"time"
)

// withoutBackup loses all data of lostQuorum, adds --empty, and then makes another change.
func withoutBackup(change func(*fakeSite, *Request)) func(*fakeSite, *Request) {
	return func(s *fakeSite, r *Request) {
		loseAll(s, r)
		addEmpty(s, r)
		change(s, r)
	}
}

func addEmpty(s *fakeSite, r *Request) {
	r.Empty = true
	r.FromBackup = &Backup{}
	r.FromBackup.Taken = s.now
}

func unchanged(*fakeSite, *Request) {}

func TestEmptyRebuildRefusals(t *testing.T) {
	runVariants(t, map[string]variant{
		"healthy cluster": {"n1 is the leader, so the quorum is not lost", func(s *fakeSite, r *Request) {
			s.boot("n2", "n5")
			addEmpty(s, r)
		}},
		"recovered cluster": {"n1 is the leader, so the quorum is not lost", func(s *fakeSite, r *Request) {
			_ = s.run(*r, "OK$")
			addEmpty(s, r)
		}},
		"usable data": {"would lose: n1 n2. Repeat the command without --empty", addEmpty},
		"usable data that is named as lost": {"would lose: n2. ", func(s *fakeSite, r *Request) {
			s.wipe("n1")
			r.Lost = append(r.Lost, "n1", "n2")
			addEmpty(s, r)
		}},
		"unnamed": {"--lost n1,n2,n3,n4,n5$", withoutBackup(func(_ *fakeSite, r *Request) { r.Lost = nil })},
		"rescued backups": {"with 2 locks.*out of rescue. .*--from-backup rescue/last.tar;", withoutBackup(func(s *fakeSite, _ *Request) {
			s.rescued = append(backups("n1", "rebuilt", 5, s.now), backups("n2", "old", 100, s.now.Add(-time.Hour))...)
			s.rescued[0].File = "rescue/last.tar"
			s.rescued[0].Locks = 2
		})},
	}, checkNothingStopped)
}

func TestEmptyRebuildPlans(t *testing.T) {
	runVariants(t, map[string]variant{
		"no shorter pause": {
			`every lock is lost; n1 starts.*pause +24h1m0s[^\n]*\nrecovered:.*in 24h1m0s, at \S+\nBefore grants resume.*OK$`, withoutBackup(unchanged),
		},
		// Each run saves such a backup again, so the operator could not move it away.
		"backup of reverted data": {`pause +24h1m0s[^\n]*\nrecovered:.*OK$`, func(s *fakeSite, r *Request) {
			r.Reverted = []string{"n1", "n2"}
			s.rescued = backups("n1", "old", 100, s.now)
			addEmpty(s, r)
		}},
		"backup of a reverted node without data": {"last copy.*b.tar, taken from n1.*in place of --empty.*OK$", withoutBackup(func(s *fakeSite, r *Request) {
			r.Reverted = []string{"n1"}
			s.rescued = backups("n1", "old", 100, s.now)
		})},
	}, checkOneFormed)
}

func TestEmptyRebuildContinues(t *testing.T) {
	forEachInterruptionOf(t, withoutBackup(unchanged), func(s *fakeSite, r Request) {
		s.now = s.now.Add(time.Second)
		addEmpty(s, &r)
		checkOneFormed(s, s.run(r, "voters: n1 n2 n3 n4\n.*OK$"))
		if l := s.host("n1").from; l.parent() != "" {
			s.Errorf("the repeat has written another directory: %s", l)
		}
	})
}

func TestEmptyRebuildNeverReplacesItsResult(t *testing.T) {
	s, r := lostQuorum(t)
	withoutBackup(unchanged)(s, &r)
	_ = s.run(r, "OK$")

	s.now = s.now.Add(time.Hour)
	addEmpty(s, &r)
	s.rescued = backups("n1", s.host("n1").Data[s.saved].ClusterID, 5, s.now)
	checkOneFormed(s, s.run(r, "already.*OK$"))
	s.wantPause(23*time.Hour + margin)

	for _, h := range s.hosts {
		h.Running = false
	}
	r.Reverted = r.Lost
	checkNothingStopped(s, s.run(r, "rebuilt without a backup already.*without --empty, --lost and --reverted"))
}

func TestSecondEmptyRebuild(t *testing.T) {
	s, r := lostQuorum(t)
	withoutBackup(unchanged)(s, &r)
	_ = s.run(r, "OK$")
	for range 2 {
		first := s.saved
		loseAll(s, &r)
		checkNothingStopped(s, s.run(Request{Lost: r.Lost}, "recovered from n1 before.*repeat it with --empty"))
		checkNothingStopped(s, s.run(r, "rebuilt without a backup before.*--lost-dir "+first.In(base)+" only"))

		r.LostDir = first.In(base)
		_ = s.run(r, "pause +24h1m0s.*OK$")
		_ = s.run(r, "already.*OK$")
		if s.saved.parent() != first {
			t.Errorf("after %s, the directory is %s", first, s.saved)
		}
	}
}

func TestBackupIsFoundDuringAnEmptyRebuild(t *testing.T) {
	s, r := lostQuorum(t)
	withoutBackup(unchanged)(s, &r)
	s.onSave = func() { s.failAt = len(s.changes) + 1 }
	_ = s.run(r, "interrupted$")

	s.onSave = nil
	r = Request{Lost: r.Lost, FromBackup: &backups("n1", "old", 101, s.now)[0]}
	checkOneFormed(s, s.run(r, "OK$"))
	if !s.saved.includesRebuild(*r.FromBackup) || strings.Count(string(s.saved), "/") != 1 {
		t.Errorf("the cluster runs from %s", s.saved)
	}
}

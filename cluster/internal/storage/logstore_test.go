package storage

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

func files(t *testing.T, dir, pattern string) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// Whatever byte of the newest log file is altered, even one in a frame that the
// library would take for a torn write, nothing that was acknowledged is missing
// from a log that opens.
func TestEveryAlteredByteOfTheSegmentsIsNoticed(t *testing.T) {
	t.Parallel()
	base := usedDirIn(t, LogStoreWAL)
	dir := base.Dir
	segs := files(t, dir, "wal/*.wal")
	if len(segs) != 1 {
		t.Fatalf("segments: %v", segs)
	}
	if err := readAll(dir); err != nil {
		t.Fatal("unaltered: ", err)
	}
	f, err := os.OpenFile(segs[0], os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	noticed, harmless := 0, 0
	for at := int64(0); at < 24<<10; at += 61 {
		var b [1]byte
		if _, err := f.ReadAt(b[:], at); err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteAt([]byte{b[0] ^ 0x5a}, at); err != nil {
			t.Fatal(err)
		}
		if err := readAll(dir); err != nil {
			noticed++
			if strings.Contains(err.Error(), "a grant is missing") || strings.Contains(err.Error(), "undetected") {
				t.Fatalf("byte %d: %v", at, err)
			}
		} else {
			harmless++
		}
		if _, err := f.WriteAt(b[:], at); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("%d noticed, %d in places that are not in use", noticed, harmless)
	if noticed < 100 {
		t.Errorf("only %d of %d alterations were noticed", noticed, noticed+harmless)
	}
}

func TestDamagedSegments(t *testing.T) {
	t.Parallel()
	for name, harm := range map[string]func(t *testing.T, dir string) error{
		"no segments":  func(t *testing.T, dir string) error { return os.Remove(files(t, dir, "wal/*.wal")[0]) },
		"no meta":      func(t *testing.T, dir string) error { return os.Remove(filepath.Join(dir, "wal/wal-meta.db")) },
		"empty meta":   func(t *testing.T, dir string) error { return os.Truncate(filepath.Join(dir, "wal/wal-meta.db"), 0) },
		"cut short":    func(t *testing.T, dir string) error { return os.Truncate(files(t, dir, "wal/*.wal")[0], 2000) },
		"foreign name": func(t *testing.T, dir string) error { return os.WriteFile(filepath.Join(dir, "wal/x.wal"), nil, 0o600) },
		"altered mark": func(t *testing.T, dir string) error {
			return os.WriteFile(filepath.Join(dir, markName), []byte("x"), 0o600)
		},
		"older raft.db": func(t *testing.T, dir string) error {
			s := &Store{dir: dir, guard: &guard{fail: func(err error) { t.Error(err) }}}
			if err := errors.Join(s.openBolt(), s.openMarked(), s.sealed.SetUint64(keyCurrentTerm, 99), s.Close()); err != nil {
				return err
			}
			return rollBack(filepath.Join(dir, boltName))
		},
	} {
		t.Run(name, func(t *testing.T) {
			tn := usedDirIn(t, LogStoreWAL)
			if err := harm(t, tn.Dir); err != nil {
				t.Fatal(err)
			}
			tn.refuses(tn.Dir, "damaged", "rejoin")
		})
	}
}

// A log that is on a disk of its own is not there while that is not mounted. Who is told to delete the rest would make
// the node forget whom it has voted for.
func TestLogThatIsNotMounted(t *testing.T) {
	t.Parallel()
	tn := usedDirIn(t, LogStoreWAL)
	sub, aside := filepath.Join(tn.Dir, walName), filepath.Join(t.TempDir(), "disk")
	if err := os.Rename(sub, aside); err != nil {
		t.Fatal(err)
	}
	tn.refuses(sub, "mount that", "delete nothing")
	if err := os.Mkdir(sub, 0o700); err != nil {
		t.Fatal(err)
	}
	tn.refuses(sub, "mount that", "delete nothing")
	if err := errors.Join(os.Remove(sub), os.Rename(aside, sub)); err != nil {
		t.Fatal(err)
	}
	tn.checkLocks()
}

// rollBack damages the newer meta page of a bolt file, which bbolt then takes for
// one that was torn: it opens the state before the last write.
func rollBack(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return err
	}
	meta, err := readBoltMeta(f, st.Size())
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte{0xff, 0xff}, int64(meta.tx%2)*int64(meta.pageSize)+boltHeader+60)
	return err
}

// A store that has lost its last write is not opened, whatever that write was.
func TestStoreOlderThanItsMark(t *testing.T) {
	t.Parallel()
	tn := usedDirIn(t, LogStoreBolt)
	if err := rollBack(filepath.Join(tn.Dir, boltName)); err != nil {
		t.Fatal(err)
	}
	tn.refuses(tn.Dir, "damaged", "was written", "rejoin")
}

func TestMark(t *testing.T) {
	t.Parallel()
	cand := func(s string) func(*sealedStore) error {
		return func(s2 *sealedStore) error { return s2.Set(keyLastVoteCand, []byte(s)) }
	}
	term := func(k []byte, v uint64) func(*sealedStore) error {
		return func(s *sealedStore) error { return s.SetUint64(k, v) }
	}
	logs := func(from, to uint64) func(*sealedStore) error {
		return func(s *sealedStore) error {
			for i := from; i <= to; i++ {
				if err := s.StoreLogs([]*raft.Log{{Index: i, Term: 1}}); err != nil {
					return err
				}
			}
			return nil
		}
	}
	del := func(lo, hi uint64) func(*sealedStore) error {
		return func(s *sealedStore) error { return s.DeleteRange(lo, hi) }
	}
	type steps []func(*sealedStore) error
	for name, c := range map[string]struct {
		noted, lost steps // writes the mark knows of; changes behind its back
		want        string
	}{
		"nothing":              {},
		"as noted":             {noted: steps{logs(1, 3), term(keyCurrentTerm, 2), term(keyLastVoteTerm, 2), cand("a")}},
		"newer than noted":     {noted: steps{logs(1, 3), term(keyCurrentTerm, 2)}, lost: steps{logs(4, 5), term(keyCurrentTerm, 3)}},
		"newer vote":           {noted: steps{term(keyLastVoteTerm, 2), cand("a")}, lost: steps{term(keyLastVoteTerm, 3), cand("b")}},
		"vote half written":    {noted: steps{term(keyLastVoteTerm, 2), cand("a"), term(keyLastVoteTerm, 3)}, lost: steps{cand("b")}},
		"entry lost":           {noted: steps{logs(1, 3)}, lost: steps{del(3, 3)}, want: "ends at entry 2, but entry 3"},
		"all lost":             {noted: steps{logs(1, 3)}, lost: steps{del(1, 3)}, want: "ends at entry 0, but entry 3"},
		"term lost":            {noted: steps{term(keyCurrentTerm, 2)}, lost: steps{term(keyCurrentTerm, 1)}, want: "term is 1, but 2"},
		"vote lost":            {noted: steps{term(keyLastVoteTerm, 2)}, lost: steps{term(keyLastVoteTerm, 1)}, want: "of term 1, but one of term 2"},
		"candidate lost":       {noted: steps{term(keyLastVoteTerm, 2), cand("a")}, lost: steps{cand("b")}, want: "voted for"},
		"head deleted":         {noted: steps{logs(1, 5), del(1, 3)}},
		"tail deleted":         {noted: steps{logs(1, 5), del(4, 5)}},
		"all deleted":          {noted: steps{logs(1, 5), del(1, 5)}},
		"deleted and replaced": {noted: steps{logs(1, 5), del(3, 5), logs(3, 4)}, lost: steps{del(4, 4)}, want: "ends at entry 3, but entry 4"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s := &Store{dir: dir, guard: &guard{fail: func(err error) { t.Error(err) }}}
			if err := errors.Join(s.newBolt(LogStoreBolt), s.openBolt(), s.openMarked()); err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			for _, step := range c.noted {
				if err := step(s.sealed); err != nil {
					t.Fatal(err)
				}
			}
			blind := *s.sealed
			blind.mark = nil
			for _, step := range c.lost {
				if err := step(&blind); err != nil {
					t.Fatal(err)
				}
			}
			m, err := openMark(dir)
			if err != nil {
				t.Fatal(err)
			}
			defer m.close()
			_, err = m.check(s.sealed)
			if (c.want == "") != (err == nil) || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Fatalf("%v, want %q", err, c.want)
			}
		})
	}
}

func TestMigrateLog(t *testing.T) {
	t.Parallel()
	t.Run("there and back", func(t *testing.T) {
		tn := usedDirIn(t, LogStoreBolt)
		for _, to := range []string{LogStoreWAL, LogStoreBolt, LogStoreWAL} {
			from := tn.LogStore
			tn.LogStore = to
			var lines strings.Builder
			tn.Logger = slog.New(slog.NewTextHandler(&lines, nil))
			tn.checkLocks() // a setting alone converts nothing
			if !strings.Contains(lines.String(), "migrate-log --to "+to+" "+tn.Dir) {
				t.Fatal("the log does not say how to convert the directory")
			}
			m, err := MigrateLog(t.Context(), tn.Dir, to)
			if err != nil || m.From != from || m.To != to || m.Entries < 60 {
				t.Fatalf("%+v %v", m, err)
			}
			again, err := MigrateLog(t.Context(), tn.Dir, to)
			if err != nil || again.Entries != 0 || again.From != to {
				t.Fatalf("again: %+v %v", again, err)
			}
			if err := readAll(tn.Dir); err != nil {
				t.Fatal(err)
			}
			if info, err := os.Stat(filepath.Join(tn.Dir, boltName)); err != nil || to == LogStoreWAL && info.Size() > 64<<10 {
				t.Fatalf("%s still has the room of the log: %v %v", boltName, info.Size(), err)
			}
			if left := files(t, tn.Dir, "wal*"); (len(left) > 0) != (to == LogStoreWAL) {
				t.Fatalf("in %s, and there are %v", to, left)
			}
		}
		tn.checkLocks()
	})
	t.Run("interrupted", func(t *testing.T) {
		for _, from := range []string{LogStoreBolt, LogStoreWAL} {
			tn := usedDirIn(t, from)
			to := map[string]string{LogStoreBolt: LogStoreWAL, LogStoreWAL: LogStoreBolt}[from]
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			if _, err := MigrateLog(ctx, tn.Dir, to); !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "still in "+from) {
				t.Fatal(err)
			}
			if err := readAll(tn.Dir); err != nil {
				t.Fatal(err)
			}
			if m, err := MigrateLog(t.Context(), tn.Dir, to); err != nil || m.Entries < 60 {
				t.Fatalf("%+v %v", m, err)
			}
		}
	})
	t.Run("by root for another user", func(t *testing.T) {
		if os.Geteuid() != 0 {
			t.Skip("only root can give files away")
		}
		tn := usedDirIn(t, LogStoreBolt)
		if err := os.Chown(filepath.Join(tn.Dir, IdentityFile), 12345, -1); err != nil {
			t.Fatal(err)
		}
		if _, err := MigrateLog(t.Context(), tn.Dir, LogStoreWAL); err == nil || !strings.Contains(err.Error(), "belongs to the user with the id 12345") {
			t.Fatal(err)
		}
	})
	t.Run("refused", func(t *testing.T) {
		if _, err := MigrateLog(t.Context(), t.TempDir(), LogStoreWAL); err == nil || !strings.Contains(err.Error(), "no data directory of a node") {
			t.Fatal(err)
		}
		tn := newDir(t, defaultLogStore())
		defer tn.open().Close()
		if _, err := MigrateLog(t.Context(), tn.Dir, LogStoreWAL); err == nil || !strings.Contains(err.Error(), "in use") {
			t.Fatal(err)
		}
		if _, err := MigrateLog(t.Context(), tn.Dir, "paper"); err == nil || !strings.Contains(err.Error(), "paper") {
			t.Fatal(err)
		}
	})
}

// A copy of the log that an interrupted conversion left behind is never taken for
// the log, also when it is older than the log.
func TestLeftoverOfAConversion(t *testing.T) {
	t.Parallel()
	tn := usedDirIn(t, LogStoreWAL)
	dir := tn.Dir
	s := &Store{dir: dir, guard: &guard{fail: func(err error) { t.Error(err) }}}
	if err := s.openBolt(); err != nil {
		t.Fatal(err)
	}
	if err := s.bolt.StoreLogs([]*raft.Log{{Index: 1, Term: 1}, {Index: 2, Term: 1}}); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := readAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := s.openBolt(); err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if last, err := s.bolt.LastIndex(); err != nil || last != 0 {
		t.Fatalf("the leftover is there: %d %v", last, err)
	}
}

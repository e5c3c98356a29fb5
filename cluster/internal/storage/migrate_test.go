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

func TestMigrateLog(t *testing.T) {
	t.Parallel()
	t.Run("round trip", func(t *testing.T) {
		d := usedDirIn(t, LogStoreBolt)
		for _, to := range []string{LogStoreWAL, LogStoreBolt, LogStoreWAL} {
			from := d.LogStore
			d.LogStore = to
			var lines strings.Builder
			d.Logger = slog.New(slog.NewTextHandler(&lines, nil))
			d.checkLocks() // the option alone migrates nothing
			if !strings.Contains(lines.String(), "migrate-log --to "+to+" "+d.Dir) {
				t.Fatal("no log line says how to migrate the directory")
			}
			m, err := MigrateLog(t.Context(), d.Dir, to)
			if err != nil || m.From != from || m.To != to || m.Entries < usedLocks {
				t.Fatalf("%+v %v", m, err)
			}
			again, err := MigrateLog(t.Context(), d.Dir, to)
			if err != nil || again.Entries != 0 || again.From != to {
				t.Fatalf("second migration: %+v %v", again, err)
			}
			if err := readAll(d.Dir); err != nil {
				t.Fatal(err)
			}
			if info, err := os.Stat(filepath.Join(d.Dir, boltName)); err != nil || to == LogStoreWAL && info.Size() > 64<<10 {
				t.Fatalf("%s did not shrink: %v %v", boltName, info.Size(), err)
			}
			if left := files(t, d.Dir, "wal*"); (len(left) > 0) != (to == LogStoreWAL) {
				t.Fatalf("after the migration to %s, the segment directories are %v", to, left)
			}
		}
		d.checkLocks()
	})
	t.Run("interrupted", func(t *testing.T) {
		for _, from := range []string{LogStoreBolt, LogStoreWAL} {
			d := usedDirIn(t, from)
			to := map[string]string{LogStoreBolt: LogStoreWAL, LogStoreWAL: LogStoreBolt}[from]
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			if _, err := MigrateLog(ctx, d.Dir, to); !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "Delete no files") {
				t.Fatal(err)
			}
			if err := readAll(d.Dir); err != nil {
				t.Fatal(err)
			}
			if m, err := MigrateLog(t.Context(), d.Dir, to); err != nil || m.Entries < usedLocks {
				t.Fatalf("%+v %v", m, err)
			}
		}
	})
	t.Run("refused", func(t *testing.T) {
		if _, err := MigrateLog(t.Context(), t.TempDir(), LogStoreWAL); err == nil || !strings.Contains(err.Error(), "not a data directory") {
			t.Fatal(err)
		}
		d := newDir(t, defaultLogStore())
		defer d.open().Close()
		if _, err := MigrateLog(t.Context(), d.Dir, LogStoreWAL); err == nil || !strings.Contains(err.Error(), "in use") {
			t.Fatal(err)
		}
		if _, err := MigrateLog(t.Context(), d.Dir, "paper"); err == nil || !strings.Contains(err.Error(), "paper") {
			t.Fatal(err)
		}
	})
}

// A copy that an interrupted migration left behind is never mistaken for the log, even if it is older.
func TestLeftoverOfAMigrationIsDeleted(t *testing.T) {
	t.Parallel()
	d := usedDirIn(t, LogStoreWAL)
	dir := d.Dir
	s := &Store{dir: dir, guard: &failStop{onFail: func(err error) { t.Error(err) }}}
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
		t.Fatalf("the old copy still ends at entry %d, %v", last, err)
	}
}

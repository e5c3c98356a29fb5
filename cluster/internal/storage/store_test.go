package storage

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"golang.org/x/sys/unix"
)

func TestDataDirRefusals(t *testing.T) {
	t.Parallel()
	t.Run("in use", func(t *testing.T) {
		tn := newDir(t, defaultLogStore())
		defer tn.open().Close()
		tn.refuses("in use by another process", tn.Dir)
	})
	t.Run("bolt file in use", func(t *testing.T) {
		tn := usedDir(t)
		b, err := raftboltdb.New(raftboltdb.Options{Path: filepath.Join(tn.Dir, boltName), BoltOptions: boltOptions()})
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		tn.refuses("in use by another process")
	})
	t.Run("node id", func(t *testing.T) {
		tn := usedDir(t)
		tn.NodeID = "n7"
		tn.refuses("belongs to node n1, not to n7", tn.Dir)
	})
	t.Run("cluster name", func(t *testing.T) {
		tn := usedDir(t)
		tn.ClusterName = "other"
		tn.refuses("belongs to cluster test, not to other")
	})
	t.Run("identity damaged", func(t *testing.T) {
		tn := usedDir(t)
		path := filepath.Join(tn.Dir, IdentityFile)
		whole, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		damage := map[string]string{"cut short": "{"}
		for _, key := range []string{"format", "node_id", "incarnation", "cluster_name", "created"} {
			damage[key] = strings.Replace(string(whole), key, "x"+key[1:], 1)
		}
		for what, text := range damage {
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			t.Log(what)
			tn.refuses(IdentityFile, "damaged", "rejoin")
		}
	})
	t.Run("bolt file missing", func(t *testing.T) {
		tn := usedDir(t)
		if err := os.Remove(filepath.Join(tn.Dir, boltName)); err != nil {
			t.Fatal(err)
		}
		tn.refuses(boltName, "missing", "rejoin")
	})
	t.Run("not a directory", func(t *testing.T) {
		tn := newDir(t, defaultLogStore())
		tn.Dir = filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(tn.Dir, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		tn.refuses("not a directory")
	})
}

// Without its identity a directory is refused and left alone, also where the node is now told to
// keep its log elsewhere: with the file back in its place, all is there.
func TestIdentityMissing(t *testing.T) {
	t.Parallel()
	for have, want := range map[string]string{LogStoreBolt: LogStoreWAL, LogStoreWAL: LogStoreBolt} {
		tn := usedDirIn(t, have)
		tn.LogStore = want
		path := filepath.Join(tn.Dir, IdentityFile)
		if err := os.Rename(path, path+".gone"); err != nil {
			t.Fatal(err)
		}
		tn.refuses("has state but no " + IdentityFile)
		if err := os.Rename(path+".gone", path); err != nil {
			t.Fatal(err)
		}
		tn.checkLocks()
	}
}

// Who names a directory by mistake loses nothing that was in it.
func TestDirectoryOfSomebodyElse(t *testing.T) {
	t.Parallel()
	for _, store := range []string{LogStoreBolt, LogStoreWAL} {
		tn := newDir(t, store)
		theirs := []string{"draft.tmp", "wal/theirs", "snapshots/monday.tmp", "snapshots/monday/notes", "snapshots/2026-12-18/x", "snapshots/2026-12-18.tmp/x"}
		for _, name := range theirs {
			path := filepath.Join(tn.Dir, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		for range 2 {
			if err := tn.tryOpen(); err != nil {
				t.Fatal(err)
			}
		}
		for _, name := range theirs {
			if _, err := os.Stat(filepath.Join(tn.Dir, name)); err != nil {
				t.Errorf("%s: %v", store, err)
			}
		}
	}
}

func TestLeftoversOfAnInterruptedCreation(t *testing.T) {
	t.Parallel()
	tn := newDir(t, defaultLogStore())
	if err := os.MkdirAll(filepath.Join(tn.Dir, SnapshotsDir, "1-2-15000.tmp"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, f := range []string{"raft.db.tmp", "node.json.tmp", "snapshots/1-2-15000.tmp/state.bin"} {
		if err := os.WriteFile(filepath.Join(tn.Dir, f), []byte("half"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	// The snapshot was taken 15 s after 1970, before the clock was set. The store was created, the identity not yet.
	if err := createBolt(filepath.Join(tn.Dir, boltName), nil); err != nil {
		t.Fatal(err)
	}
	tn.runRaft(tn.open(), nil)
	if left, _ := filepath.Glob(filepath.Join(tn.Dir, "snapshots", "*.tmp")); len(left) != 0 {
		t.Fatalf("left: %v", left)
	}
}

// sick is a disk that answers every read with an error.
type sick struct{ err error }

func (d sick) ReadAt([]byte, int64) (int, error) { return 0, d.err }

func TestReadErrorIsNoDamage(t *testing.T) {
	if _, err := readBoltMeta(sick{unix.EIO}, 1<<20); !errors.Is(err, unix.EIO) {
		t.Error(err)
	}
	if _, err := readBoltMeta(sick{io.EOF}, 1<<20); err == nil || errors.Is(err, io.EOF) {
		t.Error(err)
	}
}

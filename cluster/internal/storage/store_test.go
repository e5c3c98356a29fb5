package storage

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

func TestDataDirRefusals(t *testing.T) {
	t.Parallel()
	t.Run("in use", func(t *testing.T) {
		d := newDir(t, defaultLogStore())
		defer d.open().Close()
		d.refuses("in use by another process", d.Dir)
	})
	t.Run("bolt file in use", func(t *testing.T) {
		d := usedDir(t)
		b, err := raftboltdb.New(raftboltdb.Options{Path: filepath.Join(d.Dir, boltName), BoltOptions: boltOptions()})
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		d.refuses("in use by another process")
	})
	t.Run("node id", func(t *testing.T) {
		d := usedDir(t)
		d.NodeID = "n7"
		d.refuses("belongs to node n1, not to n7", d.Dir)
	})
	t.Run("cluster name", func(t *testing.T) {
		d := usedDir(t)
		d.ClusterName = "other"
		d.refuses("belongs to cluster test, not to other")
	})
	t.Run("corrupt identity", func(t *testing.T) {
		d := usedDir(t)
		path := filepath.Join(d.Dir, IdentityFile)
		intact, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		corruptions := map[string]string{"truncated": "{"}
		for _, key := range []string{"format", "node_id", "incarnation", "cluster_name", "created"} {
			corruptions[key] = strings.Replace(string(intact), key, "x"+key[1:], 1)
		}
		for what, text := range corruptions {
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			t.Log(what)
			d.refuses(IdentityFile, "is corrupt", "rejoin")
		}
	})
	t.Run("bolt file missing", func(t *testing.T) {
		d := usedDir(t)
		if err := os.Remove(filepath.Join(d.Dir, boltName)); err != nil {
			t.Fatal(err)
		}
		d.refuses(boltName, "missing", "rejoin")
	})
	t.Run("not a directory", func(t *testing.T) {
		d := newDir(t, defaultLogStore())
		d.Dir = filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(d.Dir, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		d.refuses("not a directory")
	})
}

// A directory without node.json is refused and left unchanged, even if the options now name the other log
// store. Once the file is restored, nothing is missing.
func TestIdentityMissing(t *testing.T) {
	t.Parallel()
	for have, want := range map[string]string{LogStoreBolt: LogStoreWAL, LogStoreWAL: LogStoreBolt} {
		d := usedDirIn(t, have)
		d.LogStore = want
		path := filepath.Join(d.Dir, IdentityFile)
		if err := os.Rename(path, path+".gone"); err != nil {
			t.Fatal(err)
		}
		d.refuses("has state but no " + IdentityFile)
		if err := os.Rename(path+".gone", path); err != nil {
			t.Fatal(err)
		}
		d.checkLocks()
	}
}

// A directory that was named by mistake loses none of its files.
func TestUnrelatedFilesAreKept(t *testing.T) {
	t.Parallel()
	for _, store := range []string{LogStoreBolt, LogStoreWAL} {
		d := newDir(t, store)
		unrelated := []string{"draft.tmp", "wal/theirs", "snapshots/monday.tmp", "snapshots/monday/notes", "snapshots/2026-12-18/x", "snapshots/2026-12-18.tmp/x"}
		for _, name := range unrelated {
			path := filepath.Join(d.Dir, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		for range 2 {
			if err := d.tryOpen(); err != nil {
				t.Fatal(err)
			}
		}
		for _, name := range unrelated {
			if _, err := os.Stat(filepath.Join(d.Dir, name)); err != nil {
				t.Errorf("%s: %v", store, err)
			}
		}
	}
}

func TestLeftoversOfAnInterruptedCreation(t *testing.T) {
	t.Parallel()
	d := newDir(t, defaultLogStore())
	if err := os.MkdirAll(filepath.Join(d.Dir, SnapshotsDir, "1-2-15000.tmp"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, f := range []string{"raft.db.tmp", "node.json.tmp", "snapshots/1-2-15000.tmp/state.bin"} {
		if err := os.WriteFile(filepath.Join(d.Dir, f), []byte("half"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	// The snapshot's time is 15 s after the Unix epoch, as before the clock is set. raft.db was created,
	// but node.json was not.
	if err := createBolt(filepath.Join(d.Dir, boltName), nil); err != nil {
		t.Fatal(err)
	}
	d.runRaft(d.open(), nil)
	if left, _ := filepath.Glob(filepath.Join(d.Dir, "snapshots", "*.tmp")); len(left) != 0 {
		t.Fatalf("temporary files remain: %v", left)
	}
}

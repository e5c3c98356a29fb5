package storage

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// dumpStopped returns everything that can be read from a stopped node, and whether corruption was reported.
func dumpStopped(t *testing.T, dir string) (text string, corrupt bool) {
	t.Helper()
	d, err := OpenStopped(dir)
	if err != nil {
		return err.Error(), true
	}
	defer d.Close()
	var b strings.Builder
	fmt.Fprintln(&b, d.NodeID, d.Incarnation, d.ClusterName, d.ClusterID, d.LogStore, d.Term, d.First, d.Last)
	for i := range d.Snapshots {
		corrupt = corrupt || d.Snapshots[i].Problem != nil
		if table := d.Snapshots[i].Table(); table != nil {
			fmt.Fprintln(&b, d.Snapshots[i].ID, d.Snapshots[i].Index, table.Hash())
		}
	}
	corrupt = corrupt || len(d.Problems) > 0
	for r := range d.Records {
		r.Appended = time.Time{} // informational, and not covered by a checksum
		fmt.Fprintf(&b, "%+v\n", r)
		corrupt = corrupt || r.Problem != ""
	}
	return b.String(), corrupt
}

func contents(t *testing.T, dir string) map[string][]byte {
	t.Helper()
	all := map[string][]byte{}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		all[path], err = os.ReadFile(path)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// Reading a stopped node changes no file. A corrupt byte or a truncation in any file causes no panic, and
// is either reported or has no effect on what is read.
func TestOpenStopped(t *testing.T) {
	t.Parallel()
	for _, store := range []string{LogStoreBolt, LogStoreWAL} {
		t.Run(store, func(t *testing.T) {
			dir := usedDirIn(t, store).Dir
			before := contents(t, dir)
			want, corrupt := dumpStopped(t, dir)
			if corrupt || !strings.Contains(want, "took over") {
				t.Fatalf("corrupt %v: %s", corrupt, want)
			}
			for path, now := range contents(t, dir) {
				if !bytes.Equal(now, before[path]) {
					t.Errorf("%s was changed", path)
				}
			}
			detected := 0
			for path, good := range before {
				if filepath.Base(path) == lockName {
					continue
				}
				used := len(bytes.TrimRight(good, "\x00")) // segments are preallocated
				for i := range 25 {
					bad := bytes.Clone(good)
					at := used * i / 25
					bad[at] ^= 0x5a
					if i%5 == 4 {
						bad = bad[:at]
					}
					if err := os.WriteFile(path, bad, 0o600); err != nil {
						t.Fatal(err)
					}
					got, corrupt := dumpStopped(t, dir)
					if corrupt {
						detected++
					} else if got != want && filepath.Base(path) != IdentityFile {
						t.Errorf("%s, byte %d: the content differs, but no corruption was reported", path, at)
					}
				}
				if err := os.WriteFile(path, good, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if got, _ := dumpStopped(t, dir); got != want || detected < 20 {
				t.Errorf("only %d corruptions were detected, or the restored files read differently", detected)
			}
		})
	}
}

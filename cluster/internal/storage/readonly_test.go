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

// readWhole reads all that a stopped node has: what it says, and whether it found damage.
func readWhole(t *testing.T, dir string) (text string, damaged bool) {
	t.Helper()
	d, err := OpenStopped(dir)
	if err != nil {
		return err.Error(), true
	}
	defer d.Close()
	var b strings.Builder
	fmt.Fprintln(&b, d.NodeID, d.Incarnation, d.ClusterName, d.ClusterID, d.LogStore, d.Term, d.First, d.Last)
	for i := range d.Snapshots {
		damaged = damaged || d.Snapshots[i].Problem != nil
		if table := d.Snapshots[i].Table(); table != nil {
			fmt.Fprintln(&b, d.Snapshots[i].ID, d.Snapshots[i].Index, table.Hash())
		}
	}
	damaged = damaged || len(d.Problems) > 0
	for r := range d.Records {
		r.Appended = time.Time{} // a hint for people, under no checksum
		fmt.Fprintf(&b, "%+v\n", r)
		damaged = damaged || r.Problem != ""
	}
	return b.String(), damaged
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

// TestReadingStoppedNodes: of both kinds of log, without a change to any file; and with a byte
// altered or the end missing in any of them, without a panic and without another story.
func TestReadingStoppedNodes(t *testing.T) {
	t.Parallel()
	for _, store := range []string{LogStoreBolt, LogStoreWAL} {
		t.Run(store, func(t *testing.T) {
			dir := usedDirIn(t, store).Dir
			before := contents(t, dir)
			want, damaged := readWhole(t, dir)
			if damaged || !strings.Contains(want, "took over") {
				t.Fatalf("damaged %v: %s", damaged, want)
			}
			for path, now := range contents(t, dir) {
				if !bytes.Equal(now, before[path]) {
					t.Errorf("%s was changed", path)
				}
			}
			noticed := 0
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
					got, damaged := readWhole(t, dir)
					if damaged {
						noticed++
					} else if got != want && filepath.Base(path) != IdentityFile {
						t.Errorf("%s, byte %d: no damage is told, but another story", path, at)
					}
				}
				if err := os.WriteFile(path, good, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if got, _ := readWhole(t, dir); got != want || noticed < 20 {
				t.Errorf("%d alterations were noticed; or they left a trace", noticed)
			}
		})
	}
}

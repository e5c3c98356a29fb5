package storage

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A node that has gone back to an older version refuses what a newer one has written and
// names the way out. It must not call it damaged: who obeyed would delete what the node has
// acknowledged, on all nodes if all went back.
func TestWhatANewerVersionWrote(t *testing.T) {
	t.Parallel()
	edit := func(name, from, to string) func(*testing.T, *testDir) {
		return func(t *testing.T, tn *testDir) {
			path := filepath.Join(tn.Dir, name)
			old, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			changed := bytes.Replace(old, []byte(from), []byte(to), 1)
			if bytes.Equal(old, changed) {
				t.Fatalf("%s has no %q", name, from)
			}
			if err := os.WriteFile(path, changed, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	for what, change := range map[string]func(*testing.T, *testDir){
		"a field of the identity":    edit(IdentityFile, `{`, `{"site": "b", `),
		"the format of the identity": edit(IdentityFile, `"format": 1`, `"format": 2`),
		"the mark":                   edit(markName, markMagic, "hfmark02"),
		"where the log is": func(t *testing.T, tn *testDir) {
			s := &Store{dir: tn.Dir, guard: &guard{fail: func(err error) { t.Error(err) }}}
			if err := errors.Join(s.openBolt(), s.openMarked(), s.sealed.Set(keyLogStore, []byte("tape")), s.Close()); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			tn := usedDir(t)
			change(t, tn)
			err := tn.tryOpen()
			if err == nil {
				t.Fatal("started")
			}
			if text := err.Error(); !strings.Contains(text, "start that version on this node; no data is corrupt") || strings.Contains(text, "remove") {
				t.Fatal(err)
			}
		})
	}
}

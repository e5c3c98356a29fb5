//go:build integration

package clustertest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// refuses starts a node that must exit with a non-zero code and one error line that contains each of
// says.
func refuses(t *testing.T, n *Node, says ...string) {
	t.Helper()
	proc := n.TryStart()
	code := proc.Wait(Patience)
	checkClean(t, n.ID, proc.Err)
	var last []string
	for line := range strings.Lines(proc.Err.String()) {
		if strings.HasPrefix(line, "holdfast: ") {
			last = append(last, line)
		}
	}
	if code == 0 || code == 66 || code > 128 || len(last) != 1 {
		t.Fatalf("code %d with %d lines of error, want one:\n%s", code, len(last), proc.Err)
	}
	for _, text := range says {
		if !strings.Contains(last[0], text) {
			t.Fatalf("%q does not contain %q", last[0], text)
		}
	}
}

// TestDirectoryRefused checks that a node refuses a data directory that is in use, or belongs to another
// cluster or node.
func TestDirectoryRefused(t *testing.T) {
	t.Parallel()
	c := Start(t, 1)
	node := c.Nodes[0]
	token := node.Dial().Lock("job", 200)

	second := New(t, 1).Nodes[0]
	second.Dir = node.Dir
	refuses(t, second, node.Dir, "use") // locked by the running node
	if s := node.Dial().Query("job"); s.Token != token {
		t.Fatalf("beside the refused node the lock says %+v", s)
	}
	node.Stop()

	foreign := New(t, 1)
	foreign.Name = "other"
	foreign.Nodes[0].Dir = node.Dir
	refuses(t, foreign.Nodes[0], "cluster test", "other")
	renamed := New(t, 2).Nodes[1]
	renamed.Dir = node.Dir
	refuses(t, renamed, "node n1", "n2")

	node.Start()
	c.WaitReady()
	if s := node.Dial().Query("job"); s.Token != token {
		t.Fatalf("after all refusals the lock says %+v, want token %d", s, token)
	}
}

// TestCorruptStore checks that corruption is reported in one line that names the file.
func TestCorruptStore(t *testing.T) {
	t.Parallel()
	c := Start(t, 1, "--log-store", "bolt") // all in one file
	node := c.Nodes[0]
	conn := node.Dial()
	for i := range 50 {
		conn.Lock(fmt.Sprintf("job%d", i), 200)
	}
	node.Kill()
	path := filepath.Join(node.Dir, "raft.db")
	good, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	page := os.Getpagesize()
	zero := func(b []byte) { clear(b) }
	noise := func(b []byte) {
		for i := range b {
			b[i] = byte(i*7 + 1)
		}
	}
	for name, corrupt := range map[string]func(b []byte) []byte{
		"empty":         func([]byte) []byte { return nil },
		"cut to a page": func(b []byte) []byte { return b[:page] },
		"cut in half":   func(b []byte) []byte { return b[:3*page] },
		"meta zeroed":   func(b []byte) []byte { zero(b[:2*page]); return b },
		"pages zeroed":  func(b []byte) []byte { zero(b[2*page : 12*page]); return b },
		"pages noise":   func(b []byte) []byte { noise(b[2*page : 12*page]); return b },
		"no bolt file":  func([]byte) []byte { return []byte("this is not a database\n") },
	} {
		if err := os.WriteFile(path, corrupt(append([]byte(nil), good...)), 0o600); err != nil {
			t.Fatal(err)
		}
		t.Run(name, func(t *testing.T) { refuses(t, node, "raft.db") })
	}
	if err := os.WriteFile(path, good, 0o600); err != nil {
		t.Fatal(err)
	}
	node.Start()
	c.WaitReady()
	if n := len(node.Locks("").Locks); n != 50 {
		t.Fatalf("with the good file again %d locks are held, want 50", n)
	}
}

// TestLyingDisk simulates a follower's disk that loses writes after a successful fsync. The node would
// acknowledge and vote as if it had never stored those entries, so it must refuse to start. The others
// keep all locks, and the node rejoins with an empty disk.
func TestLyingDisk(t *testing.T) {
	t.Parallel()
	for _, store := range []string{"bolt", "wal"} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			c := Start(t, 3, "--log-store", store)
			node := c.Others(c.WaitLeader())[0]
			node.Stop()
			before := t.TempDir()
			if err := os.CopyFS(before, os.DirFS(node.Dir)); err != nil {
				t.Fatal(err)
			}
			node.Start()
			leader := c.WaitReady()
			held := leader.Dial().Lock("held", 200)
			c.WaitApplied(node)
			node.Kill()
			for _, name := range []string{"raft.db", "wal"} { // the high-water mark survives
				err := os.RemoveAll(filepath.Join(node.Dir, name))
				if old := filepath.Join(before, name); err == nil {
					err = exec.Command("sh", "-c", `[ ! -e "$0" ] || cp -a "$0" "$1"`, old, node.Dir).Run()
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			refuses(t, node, "was written")
			if s := c.WaitLeader().Dial().Query("held"); s.Token != held {
				t.Errorf("the lock says %+v, want token %d", s, held)
			}
			node.WipeDisk()
			node.Start()
			c.WaitReady()
			c.WaitVoters("n1 n2 n3")
			sameState(t, c)
		})
	}
}

//go:build integration

package clustertest

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// unprivilegedNode returns a stopped node that runs as the user nobody, and has a snapshot and a history.
func unprivilegedNode(t *testing.T) *Node {
	if os.Geteuid() != 0 {
		t.Skip("NOT TESTED: running a node as another user needs root")
	}
	home, err := os.MkdirTemp("", "ownership") // other users cannot enter t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(home) })

	n := New(t, 1, "--snapshot-threshold", "16", "--snapshot-interval", "100ms", "--trailing-logs", "64").Nodes[0]
	n.Dir = filepath.Join(home, "my data")
	n.Program = filepath.Join(home, "holdfast")
	n.Within = []string{"setpriv", "--reuid", "nobody", "--regid", "65534", "--clear-groups", "--pdeathsig", "keep"}
	mustRunEach(t, []string{"chmod", "755", home}, []string{"install", Binary(t), n.Program},
		[]string{"install", "-d", "-m", "700", "-o", "nobody", n.Dir})
	runUntilSnapshot(n)
	return n
}

func mustRunEach(t *testing.T, commands ...[]string) {
	t.Helper()
	if err := runEach(commands...); err != nil {
		t.Fatal(err)
	}
}

// takeLocks writes enough entries for a snapshot.
func takeLocks(n *Node) {
	n.c.WaitReady()
	conn := n.Dial()
	for range 20 {
		conn.Release("job", conn.Lock("job", 10))
	}
}

func runUntilSnapshot(n *Node) {
	pattern := filepath.Join(n.Dir, "snapshots/*[0-9]")
	before, _ := filepath.Glob(pattern)
	n.Start()
	takeLocks(n)
	Eventually(n.t, func() error {
		if now, _ := filepath.Glob(pattern); strings.Join(now, "") == strings.Join(before, "") {
			return errors.New("no new snapshot")
		}
		return nil
	})
	n.Stop()
}

// The remedy must directly follow the cause.
var chownRemedy = regexp.MustCompile(`permission denied; as root, run: (chown [^;\n]*)\n`)

// followChownRemedy runs the command that a node has printed as its only remedy.
func followChownRemedy(t *testing.T, what, output string) {
	t.Helper()
	match := chownRemedy.FindStringSubmatch(output)
	if match == nil {
		t.Fatalf("%s: chown is not the remedy in:\n%s", what, output)
	}
	mustRunEach(t, []string{"sh", "-c", match[1]})
}

func TestStartAfterRunAsRoot(t *testing.T) {
	t.Parallel()
	n := unprivilegedNode(t)
	asNobody := n.Within
	n.Within = nil
	runUntilSnapshot(n)

	n.Within = asNobody
	refused := n.TryStart()
	refused.Wait(Patience)
	followChownRemedy(t, "after a run as root", refused.Err.String())
	n.Start()
	takeLocks(n)
}

func TestEachFileOwnedByRoot(t *testing.T) {
	t.Parallel()
	n := unprivilegedNode(t)
	original := filepath.Join(t.TempDir(), "original")
	mustRunEach(t, []string{"cp", "-a", n.Dir, original})

	err := fs.WalkDir(os.DirFS(original), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		path := filepath.Join(n.Dir, name)
		mustRunEach(t, []string{"rm", "-r", n.Dir}, []string{"cp", "-a", original, n.Dir}, []string{"chown", "root", path})
		if strings.HasPrefix(name, "history") { // the node runs without it
			n.Start()
			if log := n.proc.Err.String(); !strings.Contains(log, "permission denied; give "+n.Dir) {
				t.Errorf("%s: no remedy in:\n%s", name, log)
			}
			n.Kill()
			return nil
		}
		if name == "snapshots" { // a directory that can be read fails later, with an error that Raft flattens
			mustRunEach(t, []string{"chmod", "755", path})
		}
		refused := n.TryStart()
		refused.Wait(Patience)
		followChownRemedy(t, name, refused.Err.String())
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestOwnerChangesUnderRunningNode(t *testing.T) {
	t.Parallel()
	n := unprivilegedNode(t)
	n.Start()
	n.c.WaitReady()
	n.Dial().Lock("ticking", 255) // until the next snapshot
	mustRunEach(t, []string{"chown", "-R", "root", filepath.Join(n.Dir, "snapshots")})
	n.WaitExit()
	followChownRemedy(t, "while running", n.Log())
	n.Start()
}

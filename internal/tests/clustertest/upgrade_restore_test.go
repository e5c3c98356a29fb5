//go:build integration

package clustertest

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

// TestRepeatedRestoreBesideRelease restores a backup at a node of a release, and then twice at a node of this
// version. The repetitions add no holder, and the replicas of both versions agree.
func TestRepeatedRestoreBesideRelease(t *testing.T) {
	t.Parallel()
	r := lastRelease(t)
	c, file := New(t, 3), filepath.Join(t.TempDir(), "backup.tar")
	old, current := c.Nodes[0], c.Nodes[2]
	old.Program, c.Nodes[1].Program = r.binary(t), r.binary(t)
	c.Start()
	c.WaitReady()
	lines := []string{"job --lease 255s", "pool --limit 4 --lease 1h --value v", "pool --limit 4 --lease 1h", "read --shared --lease 1h"}
	for _, line := range lines {
		c.operate(strings.Fields("acquire " + line)...)
	}
	c.operate("snapshot", "save", file)
	breakLocks := func(locks ...adminapi.Lock) {
		for _, l := range locks {
			c.operate("break", "--now", l.Key, "--token", l.Token)
		}
	}
	restore := func(at *Node, want string) []adminapi.Lock {
		t.Helper()
		out := c.operate("snapshot", "restore", "--no-pause", file, "--admin-endpoints", at.Admin)
		locks := c.WaitReady().Locks("").Locks
		if !strings.Contains(out, want) || len(locks) != len(lines) {
			t.Fatalf("restore at %s says %q, want %q, and leaves %+v", at.ID, out, want, locks)
		}
		return locks
	}
	breakLocks(c.WaitLeader().Locks("").Locks...)
	first := restore(old, fmt.Sprintf("%d of %[1]d locks", len(lines)))
	second := restore(current, fmt.Sprint(len(lines), " already present"))
	if !slices.EqualFunc(first, second, func(a, b adminapi.Lock) bool { return a.Token == b.Token }) {
		t.Errorf("the locks changed from %+v to %+v", first, second)
	}
	breakLocks(second[len(second)/2])
	restore(current, "restored 1 of")
	sameState(t, c)
}

package supervise

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The kernel that runs the tests may lack the children file, so this test writes one for each thread.
func TestChildrenOfEveryThreadAreFound(t *testing.T) {
	original := childrenFile
	childrenFile = filepath.Join(t.TempDir(), "%d-%d")
	t.Cleanup(func() { childrenFile = original })

	pid := os.Getpid()
	var want []int
	for _, thread := range threads(pid) {
		child := exec.CommandContext(t.Context(), "sleep", "3600")
		if err := child.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = child.Wait() })
		want = append(want, child.Process.Pid)

		list := fmt.Appendf(nil, "%d ", child.Process.Pid) // the kernel ends each PID with a space
		if err := os.WriteFile(fmt.Sprintf(childrenFile, pid, thread), list, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	var got []int
	for _, child := range newHost(0).children(self) { // without a refresh, only the files name any
		got = append(got, child.pid)
	}
	slices.Sort(got)
	slices.Sort(want)
	if len(want) < 2 || !slices.Equal(got, want) {
		t.Errorf("children: %v, want %v, of several threads", got, want)
	}
}

func TestOrphanIsNoticedWithoutAListing(t *testing.T) {
	const first = 123
	original := childrenFile
	childrenFile = filepath.Join(t.TempDir(), "%d-%d")
	t.Cleanup(func() { childrenFile = original })
	if !newHost(0).mayHaveOrphans(first) {
		t.Error("without the file, a listing is needed")
	}

	path := fmt.Sprintf(childrenFile, os.Getpid(), os.Getpid())
	for list, want := range map[string]bool{"": false, "123 ": false, "1234 ": true, "123 124 ": true, strings.Repeat("123 ", 100): true} {
		if err := os.WriteFile(path, []byte(list), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := newHost(0).mayHaveOrphans(first); got != want {
			t.Errorf("children %q: %v", list, got)
		}
	}
}

package supervise

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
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

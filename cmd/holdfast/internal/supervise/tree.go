//go:build unix

package supervise

import (
	"fmt"
	"os"
	"strings"
)

// childrenFile lists the children of a thread. A kernel without CONFIG_PROC_CHILDREN lacks it.
var childrenFile = "/proc/%d/task/%d/children"

// tree finds the descendants of this process. It reads no file of the host's other processes, or without childrenFile
// each one's only once. A nil tree finds none.
type tree struct {
	hasChildrenFile bool

	// Only without childrenFile:
	byParent  map[int][]int // as of the last refresh
	strangers map[int]bool  // processes that are not descendants, and therefore can never become one
}

func newTree() *tree {
	return &tree{hasChildrenFile: exists(fmt.Sprintf(childrenFile, os.Getpid(), os.Getpid()))}
}

// refresh must precede a series of calls of children.
func (t *tree) refresh() {
	if t.hasChildrenFile {
		return
	}

	self := os.Getpid()
	strangers := make(map[int]bool, len(t.strangers)) // a new map drops the PIDs that may be reused
	t.byParent = make(map[int][]int)
	for _, pid := range listIDs("/proc") {
		if t.strangers[pid] {
			strangers[pid] = true
			continue
		}

		p, ok := readProcess(pid)
		switch {
		case !ok || pid == self:
		case p.parent == 0 || t.strangers[p.parent] || strangers[p.parent]:
			strangers[pid] = true
		default:
			t.byParent[p.parent] = append(t.byParent[p.parent], pid)
		}
	}
	t.strangers = strangers
}

// children returns the children of this process or of a descendant, including zombies.
func (t *tree) children(parent int) (found []process) {
	if t == nil {
		return nil
	}

	pids := t.byParent[parent]
	if t.hasChildrenFile {
		for _, thread := range threads(parent) {
			text, _ := os.ReadFile(fmt.Sprintf(childrenFile, parent, thread))
			pids = append(pids, parseIDs(strings.Fields(string(text)))...)
		}
	}

	for _, pid := range pids {
		p, _ := readProcess(pid)
		found = append(found, p)
	}
	return found
}

// below returns the roots and their descendants, parents first. It leaves out each child that fails the test, together
// with its descendants.
func (t *tree) below(roots []process, test func(parent, child process) bool) []process {
	found := append([]process(nil), roots...)
	for i := 0; i < len(found); i++ { // found grows meanwhile
		for _, child := range t.children(found[i].pid) {
			if test(found[i], child) {
				found = append(found, child)
			}
		}
	}
	return found
}

// all returns the roots and all their descendants, parents first.
func (t *tree) all(roots ...process) []process {
	return t.below(roots, func(_, _ process) bool { return true })
}

// own is like all, but leaves out the job of an inner "holdfast lock", which passes signals on by its own rules.
func (t *tree) own(roots ...process) []process {
	return t.below(roots, func(parent, child process) bool { return !crossesLock(parent, child) })
}

// crossesLock reports whether child is the watchdog or the job of an inner lock.
func crossesLock(parent, child process) bool { return parent.isWatchdog() || child.isWatchdog() }

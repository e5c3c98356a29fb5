//go:build unix

package supervise

// tree walks the descendants of this process. A nil tree finds none.
type tree struct{ kernel kernel }

// children returns the children of this process or of a descendant, including zombies.
func (t *tree) children(parent int) []process {
	if t == nil {
		return nil
	}
	return t.kernel.children(parent)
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

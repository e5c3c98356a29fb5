//go:build unix

package supervise

import (
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// simKernel is a kernel in virtual time. Its seed decides which processes act before each call.
type simKernel struct {
	random  *rand.Rand
	clock   time.Duration
	cpu     time.Duration
	cpuCost time.Duration // of a listing
	delay   time.Duration // of each signal, as on a busy machine

	isGVisor bool // it shows no handlers, and does not tell a fork from another child

	watchdog *proc
	procs    []*proc // those that have not been reaped, in order of birth
	everyone []*proc
	isSlow   bool          // in this step, the processes seldom act between two calls
	snapshot map[int][]int // the children as of refresh, or nil if the kernel has a children file
	sigchld  bool
	listings int
	nextPID  int // of the next process, or 0 for one that has never been used

	ctrlCPending bool           // Go has not delivered that signal to the watchdog yet
	signals      chan os.Signal // where Go delivers it
}

// find returns nil if no process has the PID.
func (k *simKernel) find(pid int) *proc {
	if pid == self {
		return k.watchdog
	}
	at := slices.IndexFunc(k.procs, func(p *proc) bool { return p.pid == pid })
	if at < 0 {
		return nil
	}
	return k.procs[at]
}

// interleave lets some of the processes that are ready take a step.
func (k *simKernel) interleave() {
	k.clock += 10 * time.Microsecond
	odds := 3
	if k.isSlow {
		odds = 12
	}
	for _, p := range slices.Clone(k.procs) {
		if p.isReady() && k.random.IntN(odds) == 0 {
			p.step()
		}
	}
}

// sleep lets the processes run until the deadline, or until interrupted returns true. It leaves the work of the last
// moments undone, so that the processes do it between the calls of the watchdog's next step.
func (k *simKernel) sleep(deadline time.Duration, interrupted func() bool) {
	k.isSlow = k.random.IntN(2) == 0
	racesFrom := max(deadline-time.Duration(k.random.IntN(30))*time.Millisecond, k.clock+1)
	for k.clock < racesFrom {
		if interrupted() {
			return
		}

		var ready []*proc
		next := racesFrom
		for _, p := range k.procs {
			if p.isReady() {
				ready = append(ready, p)
			} else if !p.exited && p.wakeAt > k.clock {
				next = min(next, p.wakeAt)
			}
		}
		if len(ready) == 0 {
			k.clock = next
			continue
		}
		ready[k.random.IntN(len(ready))].step()
	}
	k.clock = max(k.clock, deadline)
}

func (k *simKernel) now() time.Duration {
	k.interleave()
	return k.clock
}

func (k *simKernel) cpuTime() time.Duration { return k.cpu }

func (k *simKernel) mayHaveOrphans(first int) bool {
	k.interleave()
	return k.snapshot != nil || slices.ContainsFunc(k.procs, func(p *proc) bool { return p.parent == k.watchdog.pid && p.pid != first })
}

func (k *simKernel) refresh() {
	k.listings++
	k.cpu += k.cpuCost
	if k.snapshot == nil {
		return
	}
	clear(k.snapshot)
	for _, p := range slices.Clone(k.procs) {
		k.interleave()
		k.snapshot[p.parent] = append(k.snapshot[p.parent], p.pid)
	}
}

func (k *simKernel) children(parent int) (found []process) {
	k.interleave()
	if parent == self {
		parent = k.watchdog.pid
	}

	pids := k.snapshot[parent]
	for _, p := range k.procs {
		if k.snapshot == nil && p.parent == parent {
			pids = append(pids, p.pid)
		}
	}
	for _, pid := range pids {
		p, _ := k.process(pid)
		found = append(found, p)
	}
	return found
}

func (k *simKernel) process(pid int) (process, bool) {
	k.interleave()
	p := k.find(pid)
	if p == nil {
		return process{pid: pid}, false
	}
	if p.isHidden {
		return process{pid: pid, session: p.session}, false
	}
	shown := p.process
	if k.isGVisor {
		shown.caught = 0
		shown.ignored = 0
		shown.forked = false
	}
	return shown, true
}

func (k *simKernel) showsHandlers() bool { return !k.isGVisor }

func (k *simKernel) isShell(pid int) bool {
	k.interleave()
	p := k.find(pid)
	return p != nil && !p.exited && p.name == "sh"
}

func (k *simKernel) groupOf(pid int) int { return k.find(pid).group }

func (k *simKernel) groupExists(group int) bool {
	k.interleave()
	return k.watchdog.group == group || slices.ContainsFunc(k.procs, func(p *proc) bool { return p.group == group })
}

func (k *simKernel) input(pid int) (fileID, bool) {
	k.interleave()
	p := k.find(pid)
	if p == nil || p.exited {
		return fileID{}, false
	}
	return p.reads, p.reads != fileID{}
}

func (k *simKernel) outputs(pid int) ([]fileID, bool) {
	k.interleave()
	p := k.find(pid)
	if p == nil || p.exited || p.isPrivate {
		return nil, false
	}
	return p.writes, true
}

func (k *simKernel) awaitedPipe(pid int) (fileID, bool) {
	k.interleave()
	p := k.find(pid)
	if p == nil || p.exited || !p.isReading {
		return fileID{}, false
	}
	return p.reads, slices.ContainsFunc(k.procs, func(writer *proc) bool { return !writer.exited && slices.Contains(writer.writes, p.reads) })
}

func (k *simKernel) reap(report func(int, unix.WaitStatus)) bool {
	isChild := func(p *proc) bool { return p.parent == k.watchdog.pid }
	for {
		k.interleave()
		at := slices.IndexFunc(k.procs, func(p *proc) bool { return isChild(p) && p.exited })
		if at < 0 {
			return slices.ContainsFunc(k.procs, isChild)
		}
		zombie := k.procs[at]
		k.procs = slices.Delete(k.procs, at, at+1)
		report(zombie.pid, zombie.status)
	}
}

func (k *simKernel) signal(pid int, sig syscall.Signal) error {
	k.interleave()
	if k.delay > 0 {
		k.sleep(k.clock+k.delay, func() bool { return false })
	}
	if p := k.find(pid); p != nil && p.isForeign {
		return unix.EPERM
	}
	return k.post(pid, sig)
}

func (k *simKernel) flushSignals() {
	if k.ctrlCPending {
		k.ctrlCPending = false
		k.signals <- unix.SIGINT
	}
}

// post sends a signal to a process or a group.
func (k *simKernel) post(pid int, sig syscall.Signal) error {
	var err error = unix.ESRCH
	for _, p := range k.procs {
		if p.pid == pid || p.group == -pid {
			p.receive(sig)
			err = nil
		}
	}
	return err
}

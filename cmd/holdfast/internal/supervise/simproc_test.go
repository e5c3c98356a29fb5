//go:build unix

package supervise

import (
	"cmp"
	"iter"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A program is the code of a simulated process. It is a coroutine, which yields before each system call.
type program func(*proc)

// A proc is a process of a simKernel.
type proc struct {
	process
	kernel *simKernel

	isDaemon  bool // what the job ought to conclude
	isHidden  bool // by hidepid
	isForeign bool // it belongs to another user, so the watchdog may not signal it
	isPrivate bool // its files cannot be read
	isReading bool // it does nothing but read its input
	reads     fileID
	writes    []fileID

	signals  []syscall.Signal // all that it has been sent
	fatal    syscall.Signal   // it dies of this one at its next step
	killedAt time.Duration
	exitTime time.Duration // how long it takes to die of SIGKILL
	exited   bool
	exitedAt time.Duration
	status   unix.WaitStatus

	wakeAt time.Duration
	wakeIf func() bool
	resume func() (struct{}, bool)
	unwind func()
	yield  func(struct{}) bool
}

// died is the panic that unwinds a program.
type died struct{}

func (p *proc) isReady() bool {
	switch {
	case p.exited, p.suspended:
		return false
	case p.fatal != 0:
		return p.kernel.clock >= p.killedAt+p.exitTime
	}
	return p.kernel.clock >= p.wakeAt || (p.wakeIf != nil && p.wakeIf())
}

// step runs the process until its next system call.
func (p *proc) step() {
	k := p.kernel
	if p.fatal != 0 {
		p.status = unix.WaitStatus(p.fatal)
		p.unwind()
	}
	if _, goesOn := p.resume(); goesOn {
		return
	}

	p.exited = true
	p.exitedAt = k.clock
	k.sigchld = k.sigchld || p.parent == k.watchdog.pid
	reaper := k.find(p.parent)
	for reaper != nil && !reaper.isWatchdog() {
		reaper = k.find(reaper.parent)
	}
	if reaper == nil {
		reaper = k.watchdog
	}
	for _, child := range k.procs {
		if child.parent == p.pid {
			child.parent = reaper.pid
			k.sigchld = k.sigchld || child.exited
		}
	}
}

func (p *proc) receive(sig syscall.Signal) {
	if sig == 0 || p.exited {
		return
	}
	p.signals = append(p.signals, sig)
	if sig == unix.SIGCONT || sig == unix.SIGKILL {
		p.suspended = false
	}

	isFatal := sig == unix.SIGKILL || (Stops(sig) && !(p.caught | p.ignored).has(sig))
	if isFatal && p.fatal == 0 {
		p.fatal = sig
		p.killedAt = p.kernel.clock
	}
}

// await blocks until the condition holds, or the time has passed.
func (p *proc) await(limit time.Duration, condition func() bool) {
	p.wakeAt = p.kernel.clock + limit
	p.wakeIf = condition
	if !p.yield(struct{}{}) {
		panic(died{})
	}
}

const forever = 1000 * time.Hour

func (p *proc) sleep(d time.Duration) { p.await(d, nil) }

// spawn creates a child that runs its parent's program.
func (p *proc) spawn(code program) *proc {
	const tick = 10 * time.Millisecond
	k := p.kernel
	child := &proc{process: p.process, kernel: k, isDaemon: p.isDaemon, isForeign: p.isForeign, reads: p.reads, writes: p.writes}
	child.pid = cmp.Or(k.nextPID, 1000+len(k.everyone))
	k.nextPID = 0
	child.parent = p.pid
	child.born = k.clock.Truncate(tick)
	child.forked = true
	child.resume, child.unwind = iter.Pull(func(yield func(struct{}) bool) {
		defer func() {
			if cause := recover(); cause != nil && cause != (died{}) {
				panic(cause)
			}
		}()
		child.yield = yield
		code(child)
	})
	k.procs = append(k.procs, child)
	k.everyone = append(k.everyone, child)
	return child
}

func (p *proc) fork(code program) *proc {
	p.sleep(0)
	return p.spawn(code)
}

// start forks a child that executes another program.
func (p *proc) start(name string, code program) *proc {
	return p.fork(func(child *proc) {
		child.exec(name)
		code(child)
	})
}

func (p *proc) exec(name string) {
	p.sleep(0)
	p.name = name
	p.forked = false
	p.caught = 0
}

func (p *proc) exit(code int) {
	p.sleep(0)
	p.status = unix.WaitStatus(code << 8)
	panic(died{})
}

// wait reaps a child.
func (p *proc) wait(child *proc) {
	p.await(forever, func() bool { return child.exited })
	p.kernel.procs = slices.DeleteFunc(p.kernel.procs, func(other *proc) bool { return other == child })
}

func (p *proc) setpgid() {
	p.sleep(0)
	p.group = p.pid
}

func (p *proc) setsid() {
	p.setpgid()
	p.session = p.pid
}

// suspend blocks until a SIGCONT.
func (p *proc) suspend() {
	p.suspended = true
	p.sleep(0)
}

func (p *proc) ignore(sig syscall.Signal) { p.ignored |= 1 << (sig - 1) }

// catchStops installs a handler for SIGTERM and SIGINT.
func (p *proc) catchStops() { p.caught |= 1<<(unix.SIGTERM-1) | 1<<(unix.SIGINT-1) }

func (p *proc) awaitStop() { p.await(forever, func() bool { return len(p.signals) > 0 }) }

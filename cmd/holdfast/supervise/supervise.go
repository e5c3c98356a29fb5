//go:build unix

// Package supervise runs a command for as long as a lock is held, and ends it
// before the lock can be somebody else's.
//
// The command gets a process group of its own, and that group is what is
// signalled: never only the shell at its head.
package supervise

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Lock is a held lock as the supervisor sees it. Its methods are called from
// one goroutine, often, and must not block.
type Lock interface {
	// Remaining is the time until the safe end of the lease: until then nobody
	// else can have been granted the key. Zero or less once it has passed.
	Remaining() time.Duration
	// Lost is closed once the lock is known to be lost.
	Lost() <-chan struct{}
}

// Command is what to run, and how.
type Command struct {
	Path  string   // executable, already looked up
	Args  []string // with the name it is called by first
	Env   []string
	Stdin *os.File // passed on as it is, like the two outputs
	Out   *os.File
	Err   *os.File

	Lease     time.Duration    // length of the lease, from which the warning time follows
	KillAfter time.Duration    // longest time between SIGTERM and SIGKILL
	Signals   <-chan os.Signal // what arrived for us; see Caught
	Leash     []string         // command line that runs Leash in a process of its own; nil for none
	Log       func(format string, args ...any)
}

// Result tells how a run ended.
type Result struct {
	// Interrupt is the signal because of which the command was never started.
	Interrupt syscall.Signal
	// Lost says that the lock was lost, or so close to its end that the command
	// had to be ended for it.
	Lost bool
	// Started says that the command ran; Code is its exit code then, 128+n if
	// signal n ended it.
	Started bool
	Code    int
	// Interrupted says that it died of SIGINT, and Typed that it got one by Ctrl-C, whatever it made of that, and
	// nobody else did: it had the terminal to itself.
	Interrupted, Typed bool
	// Remains says that some process has not ended even after SIGKILL, because
	// it hangs in the kernel.
	Remains bool
}

// afterKill bounds the wait for processes to vanish once they got SIGKILL: one
// that hangs in the kernel does not hold us for ever.
const afterKill = 2 * time.Second

// lookEvery bounds the time between two looks at the lock. A machine that wakes
// from suspension has timers that are late by the whole sleep; the lock's own
// reckoning of time is not.
const lookEvery = 250 * time.Millisecond

// Lead is how long before the safe end the command gets its SIGTERM, and Margin
// how long before the end SIGKILL follows at the latest. A sixth of the lease
// leaves a holder that renews every third more than a third of it to ride out a
// cluster without a leader.
func Lead(lease, killAfter time.Duration) (lead, margin time.Duration) {
	margin = min(max(lease/20, 50*time.Millisecond), 500*time.Millisecond)
	return min(killAfter, lease/6) + margin, margin
}

// Run starts the command unless a signal has come or the lock is gone, and
// returns when it has ended. The error is non-nil only when it could not start.
func Run(cmd Command, lock Lock) (Result, error) {
	r := &run{cmd: cmd, lock: lock, lost: lock.Lost(), jobSignals: make(chan os.Signal, 16)}
	r.lead, r.margin = Lead(cmd.Lease, cmd.KillAfter)

	r.tty = openTerminal(cmd.Stdin, cmd.Out)
	defer r.tty.close()
	var err error
	// Its SIGTERM would come a little later than ours, so that there is only one.
	if r.leash, err = startLeash(cmd.Leash, max(r.lead-r.margin*3/2, 0)); err != nil {
		return Result{}, fmt.Errorf("start the process that watches over the command: %w", err)
	}
	defer r.leash.close()

	catchJobSignals(r.jobSignals)
	defer signal.Stop(r.jobSignals)
	// The last look before the start: what came in the meantime counts.
	if sig := PendingStop(cmd.Signals); sig != 0 {
		return Result{Interrupt: sig}, nil
	}
	if r.isLost() || lock.Remaining() <= r.lead {
		return Result{Lost: true}, nil
	}
	r.guard()
	r.child, err = startChild(cmd, r.tty, r.leash)
	if err != nil {
		return Result{}, err
	}
	r.told = 0 // the leash has to know the command's process
	defer r.hush()
	if err := clockError(); err != nil {
		r.say("%v; falling back to Go's clocks, which may miss a suspension of the machine; allow clock_gettime in the seccomp profile", err)
	}
	result := r.loop()
	result.Interrupted = r.exited && r.status.Signaled() && r.status.Signal() == unix.SIGINT
	if had := r.tty.takeBack(r.status.Signaled()); had && r.asked == 0 {
		r.leash.close()
		if r.leash != nil && r.tty.group == r.leash.group() {
			result.Typed = r.leash.interrupted
		} else { // it has left the group that the leash is in
			result.Typed = result.Interrupted
		}
	}
	return result, nil
}

// run is the state of one supervised command, owned by the goroutine in Run.
type run struct {
	cmd    Command
	lock   Lock
	lost   <-chan struct{}
	child  *child
	tty    *terminal
	leash  *leash
	lead   time.Duration
	margin time.Duration
	told   time.Duration // to the leash: by when the group has to be gone

	jobSignals chan os.Signal

	ending   bool           // the group has got its SIGTERM from us
	termAt   time.Time      // when
	killedAt time.Time      // when it got SIGKILL; zero before
	exited   bool           // the child itself has ended
	exitedAt time.Time      // when
	tidying  bool           // the lock is held, and only what outlived the command is being ended
	asked    syscall.Signal // to end, by the last of these; 0 for not yet
	status   unix.WaitStatus
	// stoppedAt is when it was stopped together with ourselves, by job control.
	stoppedAt   time.Time
	hadTerminal bool // just before that
	starved     int  // times in a row that it was stopped for want of the terminal, and we were not

	collected time.Time // when the dead of a container were looked for

	said chan struct{} // closed when the last line of the log is written
}

func (r *run) loop() Result {
	timer := time.NewTimer(0)
	defer timer.Stop()
	lost := r.lost
	for {
		select {
		case status := <-r.child.changes:
			r.changed(status)
		case sig := <-r.cmd.Signals:
			r.forward(sig)
		case sig := <-r.jobSignals:
			r.forward(sig)
		case <-lost:
			lost = nil
			r.end("the lock was lost")
		case <-timer.C:
		}
		if done, result := r.look(); done {
			return result
		}
		timer.Reset(r.pause())
	}
}

// look compares the lock with the clock and acts; it tells when all is over.
func (r *run) look() (bool, Result) {
	remaining := r.lock.Remaining()
	r.child.forget()
	if os.Getpid() == 1 && time.Since(r.collected) > time.Second {
		r.collected = time.Now()
		collectOrphans(r.child.pid, r.leash.group())
	}
	// A shell dies of a signal at once, while what it ran last may need the lock to come to its end.
	if r.exited && !r.ending {
		if r.isLost() || remaining <= 0 {
			r.end("the lock was lost before the command ended")
		} else if !r.status.Signaled() || r.allGone() {
			return true, Result{Started: true, Code: r.code()}
		} else if time.Since(r.exitedAt) >= r.cmd.KillAfter {
			r.tidying = true
			r.end("some of its processes go on")
		}
	}
	if !r.ending && remaining <= r.lead {
		r.end("the lock could not be renewed and its lease is about to end")
	}
	now := time.Now()
	if !r.stoppedAt.IsZero() && now.Sub(r.stoppedAt) > notStopped {
		r.resume()
	}
	if !r.ending {
		r.followCommand()
		r.guard()
		return false, Result{}
	}
	if r.told == 0 || r.tidying && !r.isLost() { // in the latter case it is renewed all the while
		r.guard()
	}
	if r.killedAt.IsZero() && (now.Sub(r.termAt) >= r.cmd.KillAfter || remaining <= r.margin) {
		r.killedAt = now
		r.child.lookAgain()
		r.child.signalJobs(unix.SIGKILL)
		r.child.signal(unix.SIGKILL)
	}
	gone := r.exited && r.allGone()
	if gone || !r.killedAt.IsZero() && now.Sub(r.killedAt) > afterKill {
		if !gone {
			r.say("some process of the command has not ended %v after SIGKILL", afterKill)
		}
		lost := !r.tidying || r.isLost() || remaining <= 0
		return true, Result{Started: true, Lost: lost, Code: r.code(), Remains: !gone}
	}
	return false, Result{}
}

// allGone tells, once the command itself has ended, whether the rest of its group has.
func (r *run) allGone() bool {
	if !seesGroups {
		r.leash.close() // or it would be one that remains
	}
	for range 2 { // who starts another and ends while one looks is not seen, nor is the other
		if !r.child.gone(r.leash.group()) {
			return false
		}
	}
	return true
}

// stop asks the command to end. Jobs in groups of their own are asked once it has ended of it: who
// passes signals on, such as sudo(8), waits for them, and asked twice some end in disorder.
func (r *run) stop(sig syscall.Signal) {
	r.asked = sig
	r.child.look()
	r.told = 0 // the leash has to know what it has found, before the command ends of it
	r.guard()
	r.child.signal(sig)
	if r.child.first != 0 && errors.Is(unix.Kill(r.child.first, 0), unix.EPERM) {
		r.say("the command runs as another user and cannot be sent signals; put sudo before holdfast, not behind it")
	}
}

// guard tells the leash by when the group has to be gone, if that has changed.
func (r *run) guard() {
	by := sinceBoot() + r.lock.Remaining() - r.margin
	if (by - r.told).Abs() > r.margin/10 {
		r.told = by
		word := leashHeld
		if r.ending {
			word = leashEnding
		}
		r.leash.tell(word, by, r.child)
	}
}

// pause is how long to wait for events before the next look.
func (r *run) pause() time.Duration {
	if r.ending || r.exited {
		return 20 * time.Millisecond
	}
	return min(max(r.lock.Remaining()-r.lead, time.Millisecond), lookEvery)
}

// end begins the end of the whole group.
func (r *run) end(why string) {
	if r.ending {
		return
	}
	r.ending, r.termAt = true, time.Now()
	r.stop(unix.SIGTERM)
	r.child.signal(unix.SIGCONT) // a stopped process acts on SIGTERM only when it goes on
	r.say("%s: ending the command", why)
}

// say writes to the log without waiting for it: a terminal stopped with Ctrl-S, or a full
// pipe, must not keep a command alive.
func (r *run) say(format string, args ...any) {
	before, said := r.said, make(chan struct{})
	r.said = said
	go func() {
		defer close(said)
		if before != nil {
			<-before
		}
		r.cmd.Log(format, args...)
	}()
}

// hush gives what was said last a moment to be written.
func (r *run) hush() {
	if r.said == nil {
		return
	}
	select {
	case <-r.said:
	case <-time.After(time.Second):
	}
}

func (r *run) isLost() bool {
	select {
	case <-r.lost:
		return true
	default:
		return false
	}
}

func (r *run) code() int {
	switch {
	case !r.exited: // it survived SIGKILL, hanging in the kernel
		return 128 + int(unix.SIGKILL)
	case r.status.Signaled():
		return 128 + int(r.status.Signal())
	default:
		return r.status.ExitStatus()
	}
}

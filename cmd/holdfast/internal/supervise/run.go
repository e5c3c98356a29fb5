//go:build unix

package supervise

import (
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// leaseCheckInterval is the longest time between two lease checks. After a suspension of the machine, timers
// are late by its whole duration, but Lock.Remaining accounts for it.
const leaseCheckInterval = 250 * time.Millisecond

// run is the supervisor's state, owned by the goroutine in Run.
type run struct {
	cmd         Command
	lock        Lock
	tty         *terminal
	link        *link
	plan        plan
	isSubreaper bool

	jobSignals chan os.Signal // see catchJobSignals
	exits      chan os.Signal // SIGCHLD

	state       state // the latest one
	job         *job  // nil while the watchdog runs it
	takenOverAt time.Time
	firstStatus *unix.WaitStatus // set if the first process was reaped here before the takeover

	sentLeaseEnd     time.Duration
	stopRequested    bool
	sharedCtrlCs     int    // see shareCtrlC
	ownSIGINTPending bool   // the next SIGINT is the one from shareCtrlC
	endReason        string // why the supervisor has ordered the job's termination, or ""

	suspendedAt time.Time // when job control stopped the command and the supervisor; zero once resumed
	hadTerminal bool      // the command was in the foreground before that stop
	ttyStops    int       // consecutive stops for the terminal during which the supervisor kept running

	logged chan struct{} // closed when the latest log line has been written
}

// start has the watchdog start the command.
func (r *run) start() {
	r.sentLeaseEnd = r.plan.LeaseEnd
	r.state = state{StartedAt: r.link.now(), Groups: []int{r.plan.Group}} // in case the watchdog dies before it reports
	_ = r.link.out.Encode(r.plan)
	r.tty.afterStart(r.plan.Foreground, r.plan.Group)

	// Reaping would end the command's group too soon, so only a timer can continue a stopped watchdog.
	for {
		select {
		case s, open := <-r.link.states:
			if open {
				r.update(s)
			}
			return
		case <-time.After(leaseCheckInterval):
			r.link.signal(unix.SIGCONT)
		}
	}
}

// loop handles events, and checks the lease after each, until the job is over.
func (r *run) loop() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	lost := r.lock.Lost()
	states := r.link.states
	for !r.state.Over {
		select {
		case s, open := <-states:
			if open {
				r.update(s)
			} else {
				states = nil
				r.takeOver()
			}
		case <-r.exits:
			r.reap()
		case sig := <-r.cmd.Signals:
			r.forward(sig.(syscall.Signal))
		case sig := <-r.jobSignals:
			r.forward(sig.(syscall.Signal))
		case <-lost:
			lost = nil // a closed channel would be selected again and again
			r.end("the lock was lost")
		case <-timer.C:
		}
		if r.state.Over {
			return
		}

		r.checkLease()
		r.checkTerminal()
		if r.job != nil {
			if time.Since(r.takenOverAt) > noticeDelay { // the signal that killed the watchdog may be ending the job too
				r.job.notef("the watchdog process is gone: if holdfast is killed or suspended now, the command runs on without the lock")
			}
			r.job.look()
			r.job.act()
			r.update(r.job.clone())
		}
		timer.Reset(r.nextCheck())
	}
}

// update handles what is new in the job's state.
func (r *run) update(s state) {
	previous := r.state
	r.state = s
	for _, note := range s.Notes[len(previous.Notes):] {
		r.logf("%s", note)
	}
	if s.CtrlCs > previous.CtrlCs && !s.Over {
		r.shareCtrlC()
	}
	if s.Suspensions > previous.Suspensions && !s.Over {
		r.handleSuspension(s.SuspendedBy)
	}
}

// order sends an order, together with the current state of the lock.
func (r *run) order(o order) {
	o.LeaseEnd = r.leaseEnd()
	o.Lost = r.isLost()
	r.sentLeaseEnd = o.LeaseEnd
	if r.job == nil {
		_ = r.link.out.Encode(o) // if the watchdog is gone, its states end too
		return
	}
	r.job.look()
	r.job.obey(o)
}

// leaseEnd returns the lease deadline on the watchdog's clock, which it reads first, so that a pause makes the result early.
func (r *run) leaseEnd() time.Duration {
	now := r.link.now()
	return now + r.lock.Remaining()
}

// checkLease passes on a renewal, or terminates the job if the lease is about to expire.
func (r *run) checkLease() {
	remaining := r.lock.Remaining()
	if remaining <= r.plan.Lead {
		r.end("the lock could not be renewed and its lease is about to expire")
	}

	// The two clock readings are not simultaneous, so the same deadline comes out slightly different each time.
	if (r.leaseEnd() - r.sentLeaseEnd).Abs() > r.plan.Margin/10 {
		r.order(order{Kind: orderRenew})
	}

	watchdogIsStuck := r.job == nil && remaining <= r.plan.Margin/2 && !r.state.killed()
	if watchdogIsStuck {
		r.link.signal(unix.SIGKILL)
	}
}

// end has the job terminated, and then killed.
func (r *run) end(reason string) {
	if r.endReason == "" {
		r.endReason = reason
		r.order(order{Kind: orderEnd, Reason: reason})
	}
}

// ending reports whether the job is being terminated.
func (r *run) ending() bool { return r.endReason != "" || r.state.ending() }

// nextCheck returns how long to wait for events before the next lease check.
func (r *run) nextCheck() time.Duration {
	due := r.lock.Remaining() - r.plan.Lead
	if r.endReason != "" {
		due = r.plan.Margin / 4
	}
	wait := min(max(due, time.Millisecond), leaseCheckInterval)
	if r.job != nil {
		wait = min(wait, r.job.nextStep())
	}
	return wait
}

// reap continues a stopped watchdog, and reaps the orphans that a subreaper or PID 1 inherits.
func (r *run) reap() {
	if r.job != nil {
		return // its next step does
	}
	waitAll(func(pid int, status unix.WaitStatus) {
		switch {
		case pid == r.link.pid && status.Stopped():
			r.link.signal(unix.SIGCONT)
		case pid == r.link.pid:
			r.link.pid = 0
		case pid == r.state.First && !status.Stopped(): // the watchdog has just died
			r.firstStatus = &status
		}
	})
}

// takeOver runs the job in the supervisor, which has inherited the children of the dead watchdog.
func (r *run) takeOver() {
	r.takenOverAt = time.Now()
	r.link.awaitExit() // its socket closes before its children move

	r.job = newJob(r.plan, r.state.clone(), r.isSubreaper, newHost(r.link.skew))
	if !r.job.exited() {
		r.recoverFirst()
	}
	r.order(order{Kind: orderRenew})
	if r.endReason != "" { // the watchdog may not have read that order
		r.order(order{Kind: orderEnd, Reason: r.endReason})
	}
}

// recoverFirst finds out what has become of the first process. If it is not our child, its exit code is lost, and it
// counts as killed.
func (r *run) recoverFirst() {
	first := r.job.First
	status := unix.WaitStatus(unix.SIGKILL)
	if r.firstStatus != nil {
		status = *r.firstStatus
	} else if first != 0 {
		var current unix.WaitStatus
		pid, err := unix.Wait4(first, &current, unix.WNOHANG, nil)
		if err == nil && pid == 0 {
			return // it is running
		}
		if err == nil {
			status = current
		}
	}
	r.job.noteStatus(first, status)
}

// logf logs asynchronously and in order: a terminal stopped with Ctrl-S, or a full pipe, must not keep
// the command alive.
func (r *run) logf(format string, args ...any) {
	previous := r.logged
	logged := make(chan struct{})
	r.logged = logged
	go func() {
		defer close(logged)
		if previous != nil {
			<-previous
		}
		r.cmd.Log(format, args...)
	}()
}

// flushLog waits up to a second for pending log lines.
func (r *run) flushLog() {
	if r.logged == nil {
		return
	}
	select {
	case <-r.logged:
	case <-time.After(time.Second):
	}
}

func (r *run) isLost() bool {
	select {
	case <-r.lock.Lost():
		return true
	default:
		return false
	}
}

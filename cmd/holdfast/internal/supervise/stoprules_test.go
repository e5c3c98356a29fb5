//go:build unix

package supervise

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// shortLease ends before the default KillAfter has passed.
const shortLease = 3 * time.Second

// task is a script with a trap, whose step ends a second after a scenario's ending.
var task = trapping(lasts(endingAt + time.Second))

// parentOf is a program that survives a stop, and waits for the child that start returns.
func parentOf(start func(*proc) *proc) program {
	return func(p *proc) {
		p.exec("program")
		p.catchStops()
		p.wait(start(p))
	}
}

func stepGot(signals ...syscall.Signal) func(*simulation) bool {
	return func(s *simulation) bool { return s.got("step", signals...) }
}

// busy makes each signal take as long as it can on a starved machine.
func busy(ending func(*simulation)) func(*simulation) {
	return func(s *simulation) {
		s.k.delay = waitAfterKill
		ending(s)
	}
}

// slowToDie needs the given time to exit after its SIGKILL.
func slowToDie(exitTime time.Duration) program {
	return func(p *proc) {
		p.ignore(unix.SIGTERM)
		p.exitTime = exitTime
		p.sleep(forever)
	}
}

// suspends is a step that finishes its task after a stop, but is suspended.
func suspends(p *proc) {
	p.catchStops()
	p.suspend()
	drains(p)
}

// behind runs a script in a new session below a program that passes a stop on, and kills it 2 s later, as "su -c" does.
func behind(name string, script program) program {
	return func(p *proc) {
		p.exec(name)
		p.catchStops()
		child := p.start("sh", inSession(script))
		p.await(forever, func() bool { return child.exited || len(p.signals) > 0 })
		if !child.ignored.has(unix.SIGTERM) { // an ignored signal is no second one
			child.receive(unix.SIGTERM)
		}
		p.await(2*time.Second, func() bool { return child.exited })
		child.receive(unix.SIGKILL)
		p.wait(child)
	}
}

// cleansUp is a script whose step hangs, and whose trap runs a command.
func cleansUp(p *proc) {
	trapping(lasts(forever))(p)
	p.wait(p.start("cleanup", lasts(time.Second)))
}

func hasCleanedUp(s *simulation) bool { return s.got("cleanup") }

func suGot(signals ...syscall.Signal) func(*simulation) bool {
	return func(s *simulation) bool { return s.got("su", signals...) }
}

// asStep is a script without a trap, which dies at a stop and orphans its step.
func asStep(step program) program {
	return func(p *proc) { p.wait(p.fork(step)) }
}

// scheduler gives its task a process group, and lets it finish after a stop.
var scheduler = parentOf(func(p *proc) *proc {
	return p.start("sh", func(p *proc) {
		p.setpgid()
		task(p)
	})
})

// asOtherUser runs a program that the watchdog may not signal.
func asOtherUser(code program) program {
	return func(p *proc) {
		p.isForeign = true
		code(p)
	}
}

// behindSudo is a script whose step belongs to another user.
func behindSudo(step program) program {
	return func(p *proc) { p.wait(p.start("step", asOtherUser(step))) }
}

// endsAfter checks that the run has ended within a second after the given time.
func endsAfter(d time.Duration) func(*simulation) bool {
	return func(s *simulation) bool { return s.lasted() >= d && s.lasted() < d+time.Second }
}

// later delays an ending until the job has run for the given time.
func later(at time.Duration, ending func(*simulation)) func(*simulation) {
	return func(s *simulation) {
		s.run(at)
		ending(s)
	}
}

var atMostASecond = plan{AtMost: time.Second}

var stopRules = map[string]scenario{
	"termTargets/step of a trapping shell": {job: task, ending: sigterm, want: stepGot(unix.SIGTERM)},
	"termTargets/child of a program": {
		job: parentOf(func(p *proc) *proc { return p.start("step", lasts(3*time.Second)) }), ending: sigterm, want: stepGot(),
	},

	"guessesHandlers/step of a trapping shell": {inGVisor: true, job: task, ending: sigterm, want: stepGot(unix.SIGTERM)},
	"guessesHandlers/worker of a pool": {
		inGVisor: true, ending: sigterm, want: stepGot(),
		job: parentOf(func(p *proc) *proc { return p.start("step", lasts(3*time.Second)) }),
	},
	"guessesHandlers/step that ignores SIGTERM": {
		inGVisor: true, ending: sigterm, want: stepGot(unix.SIGTERM, unix.SIGKILL),
		job: func(p *proc) { p.wait(p.start("step", slowToDie(0))) },
	},

	"isLeftToParent/task of a fork": {
		job:    parentOf(func(p *proc) *proc { return p.fork(func(p *proc) { p.wait(p.start("sh", task)) }) }),
		ending: sigterm, want: stepGot(),
	},
	"isLeftToParent/task of a scheduler":                    {job: scheduler, ending: sigterm, want: stepGot()},
	"isLeftToParent/script behind su":                       {job: behind("su", cleansUp), ending: sigterm, want: hasCleanedUp},
	"isLeftToParent/script behind runuser":                  {job: behind("runuser", cleansUp), ending: loseLock, want: hasCleanedUp},
	"isLeftToParent/task of a scheduler behind su":          {job: behind("su", scheduler), ending: sigterm, want: stepGot()},
	"isLeftToParent/step that a shell has in another group": {job: trapping(inSession(drains)), ending: sigterm, want: stepGot(unix.SIGTERM)},
	"isLeftToParent/script behind a launcher": {
		job: parentOf(func(p *proc) *proc { return p.start("sh", task) }), ending: sigterm, want: stepGot(unix.SIGTERM),
	},

	"targets/step in another group": {job: trapping(inSession(drains)), ending: typeCtrlC, want: stepGot(unix.SIGINT)},
	"targets/worker in another group": {
		job: parentOf(func(p *proc) *proc { return p.start("step", inSession(lasts(3*time.Second))) }), ending: typeCtrlC, want: stepGot(),
	},

	"passOn/orphan": {job: func(p *proc) { p.wait(p.start("step", drains)) }, ending: sigterm, want: stepGot(unix.SIGTERM)},
	"passOn/cleanup of a trap": {ending: sigterm, want: stepGot(), job: func(p *proc) {
		drains(p)
		p.start("step", lasts(time.Second))
	}},

	"spareSu/script with a trap": {job: behind("su", cleansUp), ending: sigterm, want: suGot()},
	"spareSu/su as a step":       {job: trapping(behind("su", cleansUp)), ending: loseLock, want: suGot()},
	"spareSu/program":            {job: behind("su", scheduler), ending: sigterm, want: suGot(unix.SIGTERM)},
	"spareSu/script that ignores SIGTERM": {ending: sigterm, want: suGot(unix.SIGTERM), job: behind("su", func(p *proc) {
		p.ignore(unix.SIGTERM)
		p.sleep(forever)
	})},

	"passOn/cleanup of a trap below an orphaned su": {job: asStep(behind("su", cleansUp)), ending: sigterm, want: hasCleanedUp},
	"passOn/cleanup of a trap below an orphaned launcher": {
		job: asStep(parentOf(func(p *proc) *proc { return p.start("sh", cleansUp) })), ending: sigterm, want: hasCleanedUp,
	},
	"passOn/step that starts before its script is orphaned": {ending: sigterm, want: stepGot(unix.SIGTERM), job: func(p *proc) {
		p.exec("program")
		p.fork(func(p *proc) {
			p.sleep(endingAt + time.Second/2)
			p.wait(p.start("sh", trapping(lasts(forever))))
		})
		drains(p)
	}},

	"wake/stop": {job: trapping(suspends), ending: sigterm, want: stepGot(unix.SIGTERM, unix.SIGCONT)},
	"wake/worker of a failed job's leftover": {want: stepGot(unix.SIGTERM, unix.SIGCONT), job: func(p *proc) {
		p.start("program", parentOf(func(p *proc) *proc { return p.start("step", suspends) }))
		p.exit(1)
	}},

	"leaseLimit/suspended supervisor": {job: trapping(drains), ending: suspendSupervisor, want: stepGot(unix.SIGTERM)},
	"leaseLimit/renewed lease":        {job: trapping(lasts(3 * time.Minute)), want: stepGot()},

	"killTime/suspended supervisor": {lease: shortLease, job: stubbornStep, ending: suspendSupervisor, want: stepGot(unix.SIGTERM, unix.SIGKILL)},
	"killTime/killed supervisor":    {lease: shortLease, job: stubbornStep, ending: killSupervisor, want: stepGot(unix.SIGTERM, unix.SIGKILL)},
	"killTime/lost lock":            {lease: shortLease, job: stubbornStep, ending: loseLock, want: stepGot(unix.SIGTERM, unix.SIGKILL)},

	"crossesLock/inner job": {
		job: parentOf(func(p *proc) *proc {
			return p.start(WatchdogName, func(p *proc) { p.wait(p.start("sh", task)) })
		}),
		plan: plan{Mode: KillGroup}, ending: sigterm, want: stepGot(),
	},

	"isRepeat/late watchdog": {job: drains, ending: func(s *simulation) {
		sigterm(s)
		second := s.events[0]
		s.run(endingAt + sameStopWindow + 200*time.Millisecond)
		s.events = append(s.events, second)
	}},
	"isRepeat/slow step": {
		job: func(p *proc) {
			p.catchStops()
			p.sleep(time.Minute)
		},
		ending: busy(func(s *simulation) {
			sigterm(s)
			s.run(endingAt + sameStopWindow)
			sigterm(s)
		}),
	},

	"awaitOtherUsers/maximum hold":  {plan: atMostASecond, job: behindSudo(lasts(3 * time.Minute)), want: endsAfter(3 * time.Minute)},
	"awaitOtherUsers/first process": {plan: atMostASecond, job: asOtherUser(lasts(3 * time.Minute)), want: endsAfter(3 * time.Minute)},
	"awaitOtherUsers/failure": {want: endsAfter(3 * time.Minute), job: func(p *proc) {
		p.start("step", asOtherUser(lasts(3*time.Minute)))
		p.exit(1)
	}},
	"awaitOtherUsers/step that leaves a relay of orphans": {plan: atMostASecond, job: behindSudo(func(p *proc) {
		p.sleep(time.Minute)
		relay(30)(p)
	})},
	"awaitOtherUsers/step that ends by starting a daemon": {plan: atMostASecond, want: endsAfter(time.Minute), job: behindSudo(func(p *proc) {
		p.sleep(time.Minute)
		p.detach("daemon", serves)
	})},
	"awaitOtherUsers/cleanup that SIGKILL orphans in its own session": {plan: atMostASecond, want: endsAfter(time.Minute), job: func(p *proc) {
		drains(p)
		behindSudo(inSession(lasts(time.Minute - 2*time.Second)))(p)
	}},
	"awaitOtherUsers/polls": {plan: atMostASecond, job: behindSudo(lasts(3 * time.Minute)), want: func(s *simulation) bool {
		return s.k.listings < int(2*s.lasted()/maxPollInterval)
	}},
	"awaitOtherUsers/lost lock": {
		plan: atMostASecond, job: behindSudo(lasts(forever)), ending: later(time.Minute, loseLock), remains: true, want: endsAfter(time.Minute + waitAfterKill - time.Second/2),
	},
	"awaitOtherUsers/no renewal":        {plan: atMostASecond, job: behindSudo(lasts(forever)), ending: suspendSupervisor, remains: true},
	"awaitOtherUsers/killed supervisor": {plan: atMostASecond, job: behindSudo(lasts(forever)), ending: later(time.Minute, killSupervisor), remains: true},
	"awaitOtherUsers/daemon beside a blocked step": {plan: atMostASecond, remains: true, job: func(p *proc) {
		p.detach("daemon", asOtherUser(serves))
		slowToDie(forever)(p)
	}},

	"giveUpIfStuck/blocked in the kernel": {job: slowToDie(forever), ending: loseLock, remains: true},
	"giveUpIfStuck/slow step":             {job: slowToDie(waitAfterKill / 2), ending: busy(loseLock)},
	"giveUpIfStuck/task that starts during the first SIGKILL": {
		plan: plan{KillAfter: time.Millisecond},
		job: func(p *proc) {
			p.ignore(unix.SIGTERM)
			p.sleep(endingAt)
			for {
				p.start("task", inSession(lasts(forever)))
				p.sleep(time.Second)
			}
		},
		ending: busy(func(s *simulation) {
			loseLock(s)
			for !s.killed() {
				s.run(s.k.clock - s.StartedAt + time.Second)
			}
			s.k.sleep(s.k.clock+2*waitAfterKill, func() bool { return false }) // the watchdog waits for the CPU
		}),
	},
}

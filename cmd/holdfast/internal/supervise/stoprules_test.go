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
	"isLeftToParent/task of a scheduler": {ending: sigterm, want: stepGot(), job: parentOf(func(p *proc) *proc {
		return p.start("sh", func(p *proc) {
			p.setpgid()
			task(p)
		})
	})},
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

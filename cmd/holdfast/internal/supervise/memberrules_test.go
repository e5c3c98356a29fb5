//go:build unix

package supervise

import (
	"time"

	"golang.org/x/sys/unix"
)

// relay starts the next process and exits, so a listing can miss all of them.
func relay(left int) program {
	return func(p *proc) {
		if left > 0 {
			p.fork(relay(left - 1))
		}
	}
}

// master runs a fork for a second, and then ends the job with the exit code.
func master(fork program, code int) program {
	return func(p *proc) {
		p.exec("master")
		p.fork(fork)
		p.sleep(time.Second)
		p.exit(code)
	}
}

// outsideTheSession is a script that runs the master of a fork in a new session, and then exits with the code.
func outsideTheSession(fork program, code int) program {
	return func(p *proc) {
		p.wait(p.start("server", inSession(master(fork, 0))))
		p.exit(code)
	}
}

// forksTwice is a script that starts a server, whose parent stays until it is ready, and then exits with the code.
func forksTwice(code int) program { return outsideTheSession(writing(underNohup), code) }

// coldBackup is a script whose step hangs. Its trap restarts a server that forks twice, and passes the signal on in its exit code.
func coldBackup(p *proc) {
	trapping(lasts(forever))(p)
	forksTwice(143)(p)
}

// ignoresHUP is a worker that looks like a daemon.
func ignoresHUP(p *proc) {
	p.ignore(unix.SIGHUP)
	p.sleep(forever)
}

// stepInSession is a script whose background step has left the session. It dies at Ctrl-C, and the step does not.
func stepInSession(p *proc) { p.wait(p.start("step", inSession(lasts(5*time.Second)))) }

// forgets exits soon, and leaves a step that lasts for the given time.
func forgets(d time.Duration, code int) program {
	return func(p *proc) {
		p.start("step", lasts(d))
		p.sleep(200 * time.Millisecond)
		p.exit(code)
	}
}

// exitsAtAStop then exits with 0, before its step.
func exitsAtAStop(p *proc) {
	p.start("step", drains)
	p.catchStops()
	p.awaitStop()
}

func underNohup(p *proc) {
	p.isDaemon = true
	p.ignore(unix.SIGHUP)
	p.sleep(forever)
}

func hidden(code program) program {
	return func(p *proc) {
		p.isHidden = true
		code(p)
	}
}

func private(code program) program {
	return func(p *proc) {
		p.isPrivate = true
		code(p)
	}
}

// besidePrivateDaemon leaves a reader, its writer, and a daemon that has nothing to do with them. The reader outlasts its writer.
func besidePrivateDaemon(writer program) program {
	return func(p *proc) {
		p.start("step", writing(writer, pipe))
		withReader(private(serves), false)(p)
	}
}

// writing runs a program that has only these files open for writing.
func writing(code program, files ...fileID) program {
	return func(p *proc) {
		p.writes = files
		code(p)
	}
}

// withReader leaves a daemon behind, and a process that reads from pipe for a minute.
func withReader(daemon program, isHelper bool) program {
	return func(p *proc) {
		p.detach("daemon", daemon)
		p.detach("tee", func(p *proc) {
			p.isDaemon = isHelper
			p.reads = pipe
			p.isReading = true
			if isHelper {
				p.sleep(forever)
			}
			p.sleep(time.Minute)
		})
	}
}

// withPipeline leaves a private daemon behind, and a subshell that waits for its reader, as ">(tee log | logger)" does.
func withPipeline(isHelper bool) program {
	return func(p *proc) {
		if isHelper {
			p.detach("daemon", private(writing(serves, pipe)))
		} else {
			p.detach("daemon", private(serves))
			p.start("step", writing(lasts(time.Hour), pipe))
		}

		p.detach("sh", func(p *proc) {
			p.isDaemon = isHelper
			p.reads = pipe
			p.wait(p.start("tee", func(p *proc) {
				p.isReading = true
				p.sleep(forever)
			}))
		})
	}
}

// switchesInput leaves a private daemon behind, and a step whose input has ended. The step sometimes reads from its own
// child instead, as "read line < <(COMMAND)" does.
func switchesInput(p *proc) {
	p.detach("daemon", private(serves))
	p.start("step", func(p *proc) {
		p.start("writer", writing(lasts(2*time.Second), otherPipe))
		p.isReading = true
		for range 1000 {
			p.reads = pipe
			p.sleep(time.Millisecond)
			p.reads = otherPipe
			p.sleep(time.Millisecond)
		}
	})
}

func readerWasStopped(s *simulation) bool {
	return s.got("tee", unix.SIGTERM) && s.lasted() < s.plan.KillAfter
}

var leaveRunning = plan{LeaveRunning: true}

var memberRules = map[string]scenario{
	"isGone/step left behind": {job: func(p *proc) { p.start("step", lasts(time.Minute)) }},
	"isGone/relay of orphans": {job: relay(30)},

	"glance/idle job":     {job: lasts(time.Minute), want: func(s *simulation) bool { return s.k.snapshot != nil || s.k.listings < 10 }},
	"glance/maximum hold": {plan: plan{AtMost: time.Minute}, job: lasts(forever), want: func(s *simulation) bool { return s.Overran }},
	"glance/young fork of an idle job": {job: func(p *proc) {
		p.sleep(time.Minute)
		p.wait(p.start("server", func(p *proc) { p.fork(serves) }))
		p.sleep(time.Second)
		p.exit(137)
	}},

	"leavesRunning/success":              {plan: leaveRunning, job: forgets(forever, 0), leaves: true, want: stepGot()},
	"leavesRunning/failure":              {plan: leaveRunning, job: forgets(forever, 3), leaves: true, want: stepGot()},
	"leavesRunning/stop":                 {plan: leaveRunning, job: exitsAtAStop, ending: sigterm},
	"leavesRunning/Ctrl-C":               {plan: leaveRunning, job: exitsAtAStop, ending: typeCtrlC},
	"leavesRunning/lost lock":            {plan: leaveRunning, job: exitsAtAStop, ending: loseLock},
	"leavesRunning/maximum hold":         {plan: plan{LeaveRunning: true, AtMost: time.Second}, job: exitsAtAStop},
	"leavesRunning/killed first process": {plan: leaveRunning, job: exitsAtAStop, ending: killFirst},

	"isDetached/own session":  {job: func(p *proc) { p.detach("daemon", serves) }},
	"isDetached/nohup":        {job: func(p *proc) { p.start("daemon", underNohup) }},
	"isDetached/hidden agent": {job: leaves(hidden(serves))},
	"isDetached/hidden step":  {job: leaves(hidden(lasts(time.Second)))},
	"isDetached/inherited nohup": {job: func(p *proc) {
		p.ignore(unix.SIGHUP)
		p.start("step", lasts(time.Second))
		p.sleep(time.Second / 2)
	}},
	"isDetached/session of the first process": {job: inSession(func(p *proc) { p.start("step", lasts(time.Second)) })},

	"descendsFromDaemon/slow server": {job: func(p *proc) {
		p.detach("server", func(p *proc) {
			p.isDaemon = true
			inSession(master(lasts(forever), 0))(p)
		})
		p.sleep(3 * time.Second)
		p.exit(137)
	}},

	"helpers/logger": {job: withReader(writing(serves, pipe), true)},
	"helpers/logger of a daemon's child": {job: withReader(func(p *proc) {
		p.isDaemon = true
		p.setsid()
		p.wait(p.start("server", writing(lasts(forever), pipe)))
	}, true)},
	"helpers/reader of another pipe": {job: withReader(writing(serves, otherPipe), false)},

	"awaitsADaemon/logger":                       {job: withReader(private(writing(serves, pipe)), true)},
	"awaitsADaemon/reader of a member":           {job: besidePrivateDaemon(lasts(time.Hour)), ending: sigterm, want: readerWasStopped},
	"awaitsADaemon/reader of a private member":   {job: besidePrivateDaemon(private(lasts(time.Hour))), ending: sigterm, want: readerWasStopped},
	"awaitsADaemon/reader after its input's end": {job: besidePrivateDaemon(lasts(time.Second))},
	"awaitsADaemon/pipeline of loggers":          {job: withPipeline(true)},
	"awaitsADaemon/pipeline behind a member":     {job: withPipeline(false), ending: sigterm, want: readerWasStopped},
	"awaitsADaemon/step that switches its input": {job: switchesInput},

	"factsOf/service with the PID of a stopped step": {ending: sigterm, job: func(p *proc) {
		p.catchStops()
		step := p.start("step", lasts(forever))
		p.wait(step)
		p.sleep(time.Second)
		p.kernel.nextPID = step.pid
		p.start("daemon", serves)
	}},

	"isBound/step that becomes hidden": {ending: sigterm, job: func(p *proc) {
		p.wait(p.start("step", inSession(func(p *proc) {
			drains(p)
			hidden(lasts(time.Second))(p)
		})))
	}},
	"isBound/stop":                        {job: stepInSession, ending: sigterm},
	"isBound/killed first process":        {job: stepInSession, ending: killFirst},
	"bindLateOrphans/step in own session": {job: stepInSession, ending: typeCtrlC},
	"bindLateOrphans/service that a trap starts": {ending: typeCtrlC, job: func(p *proc) {
		drains(p)
		p.detach("daemon", serves)
	}},

	"belongsToDaemon/watchdog of an inner lock": {ending: typeCtrlC, job: func(p *proc) {
		p.exec("holdfast")
		p.start(WatchdogName, func(p *proc) {
			p.isDaemon = true
			p.setpgid()
			p.start("daemon", serves)
			p.await(forever, func() bool { return p.parent == p.kernel.watchdog.pid })
			serves(p)
		})
		p.sleep(forever)
	}},
	"belongsToDaemon/fork of a daemon": {ending: typeCtrlC, job: func(p *proc) {
		first := p
		p.detach("daemon", func(p *proc) {
			p.isDaemon = true
			p.setsid()
			p.fork(lasts(forever))
			p.await(forever, func() bool { return len(first.signals) > 0 })
		})
		p.sleep(forever)
	}},

	"isWorker/failure":                                     {job: master(inSession(lasts(forever)), 137)},
	"isWorker/signal, without the output":                  {job: outsideTheSession(writing(ignoresHUP), 137)},
	"isWorker/exit 1, with the output":                     {job: outsideTheSession(ignoresHUP, 1)},
	"isWorker/exit 1, in the job's session":                {job: master(writing(ignoresHUP), 1)},
	"isWorker/exit 1, in the session of the first process": {job: inSession(master(writing(ignoresHUP), 1))},
	"isWorker/exit 1, server under nohup": {job: func(p *proc) {
		p.start("server", writing(func(p *proc) {
			p.isDaemon = true
			p.ignore(unix.SIGHUP)
			p.wait(p.fork(lasts(forever)))
		}))
		p.sleep(time.Second)
		p.exit(1)
	}},
	"isWorker/success, in the job's session":     {job: master(writing(underNohup), 0)},
	"isWorker/exit 1, in its own session":        {job: master(writing(inSession(lasts(forever))), 1)},
	"isWorker/exit 1, files unknown":             {job: outsideTheSession(private(ignoresHUP), 1)},
	"isWorker/exit 1, server that forks twice":   {job: forksTwice(1)},
	"isWorker/exit 255, server that forks twice": {job: forksTwice(255)},
	"isWorker/slow server after a stop": {ending: sigterm, job: func(p *proc) {
		drains(p)
		master(serves, 143)(p)
	}},
	"isWorker/slow server after a lost lock":      {job: coldBackup, ending: loseLock, want: stepGot(unix.SIGTERM)},
	"isWorker/slow server after the maximum hold": {plan: plan{AtMost: time.Second}, job: coldBackup, want: stepGot(unix.SIGTERM)},
	"isWorker/fork from before a lost lock": {ending: loseLock, job: func(p *proc) {
		p.wait(p.fork(inSession(lasts(forever))))
	}},
	"isWorker/success": {job: master(serves, 0)},
	"isWorker/young fork": {job: func(p *proc) {
		p.wait(p.start("server", func(p *proc) { p.fork(serves) }))
		p.sleep(time.Second)
		p.exit(137)
	}},
}

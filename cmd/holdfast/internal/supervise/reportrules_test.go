//go:build unix

package supervise

import (
	"time"

	"golang.org/x/sys/unix"
)

func logs(part string) func(*simulation) bool {
	return func(s *simulation) bool { return s.logged(part) }
}

func isSilent(s *simulation) bool { return len(s.Notes) == 0 }

func isIncomplete(s *simulation) bool { return !s.isComplete() }

func leaves(daemon program) program { return func(p *proc) { p.detach("daemon", daemon) } }

func stubbornStep(p *proc) { p.wait(p.start("step", slowToDie(0))) }

var reportRules = map[string]scenario{
	"isComplete/forgotten helper": {
		plan: plan{AtMost: time.Minute}, job: forgets(forever, 0), want: func(s *simulation) bool { return s.Overran && s.isComplete() },
	},
	"isComplete/failure":           {plan: plan{AtMost: time.Second}, job: forgets(forever, 3), want: isIncomplete},
	"isComplete/exit at the limit": {plan: plan{AtMost: time.Second}, job: exitsAtAStop, want: isIncomplete},
	"isComplete/lost lock":         {job: forgets(forever, 0), ending: loseLock, want: isIncomplete},
	"isComplete/stop": {plan: plan{AtMost: 5 * time.Second}, ending: sigterm, want: isIncomplete, job: func(p *proc) {
		p.start("step", slowToDie(0))
		drains(p)
	}},

	"nameDaemons/own session":        {job: leaves(serves), want: logs("without the lock: daemon[")},
	"nameDaemons/own session, quiet": {plan: plan{Quiet: true}, job: leaves(serves), want: isSilent},
	"nameDaemons/nohup, quiet":       {plan: plan{Quiet: true}, job: leaves(underNohup), want: logs("without the lock: daemon[")},

	"nameLeftovers/seconds":         {job: forgets(2*time.Second, 0), want: logs("--leave-running")},
	"nameLeftovers/seconds, quiet":  {plan: plan{Quiet: true}, job: forgets(59*time.Second, 0), want: isSilent},
	"nameLeftovers/a minute, quiet": {plan: plan{Quiet: true}, job: forgets(61*time.Second, 0), want: logs("other processes: step[")},

	"sendSIGKILL/stop":      {job: stubbornStep, ending: sigterm, want: logs("sent SIGKILL to step[1001]")},
	"sendSIGKILL/lost lock": {job: stubbornStep, ending: loseLock, want: logs("sent SIGKILL to step[1001]")},
	"sendSIGKILL/step that handles SIGTERM": {job: exitsAtAStop, ending: sigterm, want: func(s *simulation) bool {
		return s.got("step", unix.SIGTERM) && !s.logged("SIGKILL")
	}},
}

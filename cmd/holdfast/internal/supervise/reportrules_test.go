//go:build unix

package supervise

import (
	"strings"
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

// leavesAndThen leaves a daemon in its own session behind, and goes on with the program.
func leavesAndThen(rest program) program {
	return func(p *proc) {
		p.detach("daemon", serves)
		rest(p)
	}
}

var namesTheDaemon = logs("without the lock: daemon[")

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

	"nameDaemons/own session":                       {job: leaves(serves), want: namesTheDaemon},
	"nameDaemons/own session, quiet":                {plan: plan{Quiet: true}, job: leaves(serves), want: isSilent},
	"nameDaemons/nohup, quiet":                      {plan: plan{Quiet: true}, job: leaves(underNohup), want: namesTheDaemon},
	"nameDaemons/failure, quiet":                    {plan: plan{Quiet: true}, job: leavesAndThen(func(p *proc) { p.exit(124) }), want: namesTheDaemon},
	"nameDaemons/exit 0 at the maximum hold, quiet": {plan: plan{Quiet: true, AtMost: time.Second}, job: leavesAndThen(drains), want: namesTheDaemon},
	"nameDaemons/exit 0 at a stop, quiet":           {plan: plan{Quiet: true}, job: leavesAndThen(drains), ending: sigterm, want: isSilent},

	"nameDenied/one step after another": {
		plan: atMostASecond,
		job: behindSudo(func(p *proc) {
			for range 3 {
				p.wait(p.start("part", lasts(time.Minute)))
			}
		}),
		want: func(s *simulation) bool {
			return strings.Count(strings.Join(s.Notes, "\n"), "another user: step[") == 1
		},
	},
	"nameDenied/lost lock": {
		job: behindSudo(lasts(forever)), ending: loseLock, remains: true, want: func(s *simulation) bool { return !s.logged("stays held") },
	},

	"nameLeftovers/seconds":         {job: forgets(2*time.Second, 0), want: logs("--leave-running")},
	"nameLeftovers/seconds, quiet":  {plan: plan{Quiet: true}, job: forgets(59*time.Second, 0), want: isSilent},
	"nameLeftovers/a minute, quiet": {plan: plan{Quiet: true}, job: forgets(61*time.Second, 0), want: logs("other processes: step[")},

	"sendSIGKILL/stop":      {job: stubbornStep, ending: sigterm, want: logs("sent SIGKILL to step[1001]")},
	"sendSIGKILL/lost lock": {job: stubbornStep, ending: loseLock, want: logs("sent SIGKILL to step[1001]")},
	"sendSIGKILL/step that handles SIGTERM": {job: exitsAtAStop, ending: sigterm, want: func(s *simulation) bool {
		return s.got("step", unix.SIGTERM) && !s.logged("SIGKILL")
	}},
}

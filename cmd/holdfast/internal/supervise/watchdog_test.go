//go:build integration && unix

package supervise

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// endlessJobs print the PID of a process that runs until it is terminated.
var endlessJobs = map[string]string{
	"exits on SIGTERM": `echo $$; ` + idle,
	"ignores SIGTERM":  stubborn,
	"own group":        inOwnGroup(stubborn),
	"leftover":         inShell(stubborn) + " &",
}

// The supervisor cannot catch SIGKILL, so the watchdog must terminate the job.
func TestSupervisorKilled(t *testing.T) {
	each(t, endlessJobs, func(t *testing.T, script string) {
		tr := start(t, setup{KillAfter: time.Second}, script)
		tr.pid()
		tr.signal(unix.SIGKILL)
		tr.expectEOF()
	})
}

// The command has died of a stop, and its child is still running.
func TestSupervisorKilledDuringAStop(t *testing.T) {
	t.Parallel()
	tr := start(t, setup{Lease: 6 * time.Second}, "echo $$; "+inShell(stubborn)+"; echo never")
	shell := tr.pid()
	tr.pid()
	tr.signal(unix.SIGTERM)
	awaitExit(t, shell)
	tr.signal(unix.SIGKILL)
	tr.expectEOF()
}

// freeze gives the watchdog a lease deadline, and then suspends the supervisor.
func (tr *trial) freeze(rest time.Duration) (deadline time.Time) {
	deadline = tr.renew(rest)
	time.Sleep(4 * leaseCheckInterval)
	tr.signal(unix.SIGSTOP)
	return deadline
}

// The supervisor cannot catch SIGSTOP either. It later finds its lease renewed, but the job was cut short.
func TestSupervisorFrozen(t *testing.T) {
	each(t, endlessJobs, func(t *testing.T, script string) {
		const lease = 10 * time.Second
		tr := start(t, setup{Lease: lease}, script)
		pid := tr.pid()
		endsWithin(t, pid, tr.freeze(lease/2), lease)

		tr.renew(time.Hour)
		tr.signal(unix.SIGCONT)
		if got := tr.result(); !got.Lost {
			t.Errorf("%+v", got)
		}
	})
}

func TestCleanExitAtTheWatchdogsSIGTERMIsNoSuccess(t *testing.T) {
	t.Parallel()
	tr := start(t, setup{Lease: 10 * time.Second}, `trap "exit 0" TERM; echo $$; `+idle)
	pid := tr.pid()
	tr.freeze(4 * time.Second)
	awaitExit(t, pid)
	tr.renew(time.Hour)
	tr.signal(unix.SIGCONT)
	tr.expectResult(Result{Lost: true})
}

// The job is complete before the watchdog's deadline, and the supervisor learns of that only afterwards.
func TestSuccessWhileTheSupervisorIsFrozen(t *testing.T) {
	t.Parallel()
	tr := start(t, setup{Lease: 10 * time.Second}, `echo ready; read line`)
	tr.expect("ready")
	deadline := tr.freeze(5 * time.Second)
	tr.proceed()
	time.Sleep(time.Until(deadline))
	tr.renew(time.Hour)
	tr.signal(unix.SIGCONT)
	tr.expectResult(Result{})
}

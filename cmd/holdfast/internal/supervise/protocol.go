//go:build unix

package supervise

import (
	"maps"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The supervisor and the watchdog run the same executable, and exchange gobs over a socket pair:
//
//	watchdog:   greeting
//	supervisor: plan, and then an order for each event
//	watchdog:   state, after the start and after each change, until Over
//
// All times are on the watchdog's sinceBoot. A time of 0 means that the event has not happened.

// greeting says that the watchdog is ready.
type greeting struct {
	Now   time.Duration
	Exact bool // Now comes from the kernel's boot clock
}

// plan describes the job.
type plan struct {
	Path       string
	Args, Env  []string
	Group      int      // the process group to start it in
	Foreground bool     // it gets the terminal
	Session    int      // the one that it begins in
	Outputs    []fileID // its stdout and stderr; see outputIDs
	UnderNohup bool     // it inherits that SIGHUP is ignored

	Mode                KillMode
	LeaveRunning, Quiet bool // as in Command
	KillAfter, AtMost   time.Duration
	Lead, Margin        time.Duration // see [Lead]
	LeaseEnd            time.Duration // until the first order
}

type orderKind int

const (
	orderRenew   orderKind = iota // only LeaseEnd has changed
	orderStop                     // the supervisor got Signal, which asks the job to stop
	orderSignal                   // pass Signal on
	orderSuspend                  // Ctrl-Z has suspended the command's group: suspend the rest
	orderResume                   // continue all processes
	orderFollow                   // Group has got the terminal
	orderEnd                      // terminate the job for Reason, and then kill it
	orderKill                     // kill the job
)

type order struct {
	Kind     orderKind
	LeaseEnd time.Duration // the client-side lease deadline, in every order
	Lost     bool          // the lock is known to be lost, in every order

	Signal     syscall.Signal
	ReceivedAt time.Duration // when the supervisor got Signal
	MayBeTyped bool          // Signal may come from the terminal, so programs expect it to reach the whole group
	Group      int
	Reason     string
}

// state is all that is known about the job. The supervisor keeps the latest copy, from which it can take over.
type state struct {
	StartError string
	StartedAt  time.Duration
	First      int           // the PID of the first process
	FirstBorn  time.Duration // as in process
	Groups     []int         // the process groups that the first process has been in, as far as they still exist
	Known      map[int]facts
	IgnoresHUP bool // the first process does, so its descendants inherit that
	LeaseEnd   time.Duration
	Lost       bool // as in order

	ExitedAt time.Duration // of the first process
	Status   unix.WaitStatus

	Suspensions int // how often job control has stopped the command
	SuspendedBy syscall.Signal

	StoppedAt        time.Duration // the first request to stop
	LastStopAt       time.Duration // when the latest one had been passed on
	StopSignal       syscall.Signal
	MayBeTyped       bool // as in order, for the latest request
	StoppedAfterExit bool // the first request found only processes that the first one had left behind
	CtrlCs           int  // how often the terminal has sent SIGINT to the command's group

	EndedAt  time.Duration // when the job was terminated because of its lease or its maximum hold
	Overran  bool          // it was the maximum hold
	KilledAt time.Duration // when a process last got its first SIGKILL

	TerminatedTheRest bool // see job.terminateTheRest
	NamedLeftovers    bool // see job.nameLeftovers
	NamedSpared       bool // see job.nameSpared
	NamedDenied       bool // see job.nameDenied
	Notes             []string

	Over        bool
	Remains     bool // see Result
	LeftRunning bool // see job.leavesRunning
	Shelters    bool // the watchdog does not exit; see shelterDaemons
}

func (s *state) exited() bool  { return s.ExitedAt != 0 }
func (s *state) stopped() bool { return s.StoppedAt != 0 }
func (s *state) ending() bool  { return s.EndedAt != 0 }
func (s *state) killed() bool  { return s.KilledAt != 0 }

// group returns the group that the first process is in, or was in last. It returns 0 if none is left.
func (s *state) group() int {
	if len(s.Groups) == 0 {
		return 0
	}
	return s.Groups[len(s.Groups)-1]
}

// diedOf reports whether sig has killed the first process.
func (s *state) diedOf(sig syscall.Signal) bool {
	return s.exited() && s.Status.Signaled() && s.Status.Signal() == sig
}

// isComplete reports whether the first process has succeeded before any stop or limit. An exit in the step that has
// ended the job was seen before that step's signals.
func (s *state) isComplete() bool {
	beforeTheEnd := !s.ending() || (s.Overran && s.ExitedAt <= s.EndedAt)
	return s.code() == 0 && !s.stopped() && beforeTheEnd
}

// code returns the first process's exit code as a shell reports it.
func (s *state) code() int {
	switch {
	case !s.exited(): // it survived SIGKILL, blocked in the kernel
		return 128 + int(unix.SIGKILL)
	case s.Status.Signaled():
		return 128 + int(s.Status.Signal())
	default:
		return s.Status.ExitStatus()
	}
}

func (s *state) clone() state {
	c := *s
	c.Groups = slices.Clone(s.Groups)
	c.Known = maps.Clone(s.Known)
	c.Notes = slices.Clone(s.Notes)
	return c
}

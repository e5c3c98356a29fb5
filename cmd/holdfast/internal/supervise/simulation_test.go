//go:build unix

package supervise

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A scenario is a job on a simulated kernel, and what happens to it.
type scenario struct {
	job    program       // of the first process, which is a shell at first
	plan   plan          // KillAfter is 10 s by default
	lease  time.Duration // a minute by default
	ending func(*simulation)
	want   func(*simulation) bool // apart from the invariants

	inGVisor bool

	remains bool // a member outlasts its SIGKILL
	leaves  bool // a member is left running
}

// endingAt is when a scenario's ending happens, from the job's start.
const endingAt = 2 * time.Second

var stdout, pipe, otherPipe = fileID{Inode: 1}, fileID{Inode: 2}, fileID{Inode: 3}

// A simulation gives a watchdog its events, and plays the supervisor.
type simulation struct {
	*watchdog
	k *simKernel

	events []event // from the supervisor

	lease     time.Duration
	expiresAt time.Duration // from then on, a rival may have the key
	renewAt   time.Duration // never, once the renewals have stopped
}

func (s *simulation) order(o order) {
	o.LeaseEnd = s.expiresAt
	s.events = append(s.events, event{kind: eventOrder, order: o})
}

func (s *simulation) renew() {
	s.expiresAt = s.k.clock + s.lease
	s.renewAt = s.k.clock + s.lease/3
	s.order(order{Kind: orderRenew})
}

func sigterm(s *simulation) {
	s.order(order{Kind: orderStop, Signal: unix.SIGTERM, ReceivedAt: s.k.clock})
}

func typeCtrlC(s *simulation) {
	s.onTerminal = true
	s.k.watchdog.group = s.plan.Group
	_ = s.k.post(-s.plan.Group, unix.SIGINT)
	s.k.ctrlCPending = true
}

// suspendSupervisor leaves the watchdog with the last deadline, and tells it nothing.
func suspendSupervisor(s *simulation) { s.renewAt = never }

func killSupervisor(s *simulation) {
	s.renewAt = never
	s.events = append(s.events, event{kind: eventSupervisorGone})
}

func loseLock(s *simulation) {
	s.renewAt = never
	s.order(order{Kind: orderEnd, Reason: "lost", Lost: true})
}

func killFirst(s *simulation) { _ = s.k.post(s.First, unix.SIGKILL) }

func newSimulation(c scenario, seed uint64) *simulation {
	const session, group = 10, 30
	k := &simKernel{random: rand.New(rand.NewPCG(seed, 0)), clock: time.Hour, isGVisor: c.inGVisor, signals: make(chan os.Signal, 1)}
	if seed%2 == 1 {
		k.snapshot = make(map[int][]int)
	}
	k.watchdog = &proc{kernel: k, process: process{pid: 20, group: 20, session: session, name: WatchdogName}}

	first := k.watchdog.spawn(c.job)
	first.name = "sh"
	first.forked = false
	first.group = group
	first.writes = []fileID{stdout}

	p := c.plan
	p.Group = group
	p.Session = session
	p.Outputs = []fileID{stdout}
	p.Mode = cmp.Or(p.Mode, KillAuto)
	p.KillAfter = cmp.Or(p.KillAfter, 10*time.Second)
	lease := cmp.Or(c.lease, time.Minute)
	p.Lead, p.Margin = Lead(lease, p.KillAfter)

	s := &simulation{k: k, lease: lease, expiresAt: k.clock + lease, renewAt: k.clock + lease/3}
	started := state{StartedAt: k.clock, First: first.pid, FirstBorn: first.born, Groups: []int{group}, LeaseEnd: s.expiresAt}
	s.watchdog = &watchdog{job: newJob(p, started, true, k), signals: k.signals}
	return s
}

// run takes steps until the job is over, or has run for the given time.
func (s *simulation) run(until time.Duration) {
	deadline := s.StartedAt + until
	for !s.Over && s.k.clock < deadline {
		if s.k.random.IntN(2) == 0 { // Go may deliver a signal to the watchdog only after its effects on the job
			s.k.flushSignals()
		}
		hasEvent := func() bool { return s.k.sigchld || len(s.signals) > 0 || len(s.events) > 0 }
		s.k.sleep(min(s.k.clock+s.nextStep(), s.renewAt, deadline), hasEvent)
		if s.k.clock >= s.renewAt {
			s.renew()
		}
		if s.k.clock < deadline {
			s.step(s.nextEvent())
		}
	}
}

// nextEvent removes an event that is pending, or else returns a poll.
func (s *simulation) nextEvent() event {
	switch {
	case len(s.events) > 0:
		e := s.events[0]
		s.events = s.events[1:]
		return e
	case len(s.signals) > 0:
		return event{kind: eventSignal, signal: <-s.signals}
	case s.k.sigchld:
		s.k.sigchld = false
		return event{kind: eventChild}
	}
	return event{kind: eventPoll}
}

// violation returns the invariant that the run has broken, or "".
func (s *simulation) violation() string {
	for _, p := range s.k.everyone {
		count := func(sig syscall.Signal) int {
			return len(slices.DeleteFunc(slices.Clone(p.signals), func(got syscall.Signal) bool { return got != sig }))
		}
		livedUntil := cmp.Or(p.exitedAt, s.k.clock)
		switch {
		case livedUntil >= s.expiresAt && !p.isDaemon && !p.isForeign:
			return fmt.Sprintf("the lease has ended while the member %v lives", p)
		case s.Over && !s.Remains && !s.LeftRunning && !p.exited && !p.isDaemon:
			return fmt.Sprintf("the run has ended while the member %v lives", p)
		case count(unix.SIGTERM) > 1 || count(unix.SIGINT) > 1:
			return fmt.Sprintf("%v has got a second signal", p)
		case p.isDaemon && len(p.signals) > 0:
			return fmt.Sprintf("the daemon %v has got a signal", p)
		}
	}
	return ""
}

// got reports whether the last process with the name has got exactly these signals.
func (s *simulation) got(name string, signals ...syscall.Signal) bool {
	for _, p := range slices.Backward(s.k.everyone) {
		if p.name == name {
			return slices.Equal(slices.Compact(slices.Clone(p.signals)), signals)
		}
	}
	return false
}

func (s *simulation) logged(part string) bool {
	return strings.Contains(strings.Join(s.Notes, "\n"), part)
}

// lasted returns for how long the job has run.
func (s *simulation) lasted() time.Duration { return s.now - s.StartedAt }

func (s *simulation) String() string {
	text := fmt.Sprintf("after %v: over %v, remains %v, notes %q", s.lasted(), s.Over, s.Remains, s.Notes)
	for _, p := range s.k.everyone[:min(len(s.k.everyone), 40)] {
		text += fmt.Sprintf("\n%v: parent %d, daemon %v, exited %v, signals %v", p, p.parent, p.isDaemon, p.exited, p.signals)
	}
	return text
}

func (s *simulation) close() {
	for _, p := range s.k.everyone {
		p.unwind()
	}
}

// simulate runs a scenario to its end.
func simulate(t *testing.T, c scenario, seed uint64) {
	t.Helper()
	s := newSimulation(c, seed)
	defer s.close()
	s.run(endingAt)
	if c.ending != nil && !s.Over {
		c.ending(s)
	}
	s.run(5 * time.Minute)

	switch violation := s.violation(); {
	case violation != "":
		t.Fatalf("seed %d: %s\n%v", seed, violation, s)
	case !s.Over:
		t.Fatalf("seed %d: the key stays held\n%v", seed, s)
	case s.Remains != c.remains || s.LeftRunning != c.leaves || (c.want != nil && !c.want(s)):
		t.Fatalf("seed %d: wrong outcome\n%v", seed, s)
	}
}

// Programs for the scenarios:

func lasts(d time.Duration) program { return func(p *proc) { p.sleep(d) } }

// drains finishes its task after a stop.
func drains(p *proc) {
	p.catchStops()
	p.awaitStop()
	p.sleep(time.Second)
}

// serves leaves the session, and is meant to outlive the job.
func serves(p *proc) {
	p.isDaemon = true
	p.setsid()
	p.sleep(forever)
}

// detach runs a program as an orphan, as "(PROGRAM &)" does.
func (p *proc) detach(name string, code program) {
	p.wait(p.fork(func(parent *proc) { parent.start(name, code) }))
}

// inSession runs a program in a session of its own.
func inSession(code program) program {
	return func(p *proc) {
		p.setsid()
		code(p)
	}
}

// trapping is a shell that has a trap, and runs one step.
func trapping(step program) program {
	return func(p *proc) {
		p.catchStops()
		p.wait(p.start("step", step))
	}
}

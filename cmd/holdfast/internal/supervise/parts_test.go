//go:build unix

package supervise

import (
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

func TestLeadLeavesTimeForAnElection(t *testing.T) {
	for lease := time.Second; lease <= 255*time.Second; lease += time.Second {
		lead, margin := Lead(lease, 10*time.Second)
		if room := lease - lease/3 - lead; room < lease/3 {
			t.Errorf("lease %v: a renewal may be late by only %v", lease, room)
		}
		if margin >= lead || margin <= 0 {
			t.Errorf("lease %v: lead %v, margin %v", lease, lead, margin)
		}
	}
}

func TestSignalsOfOneStop(t *testing.T) {
	j := new(job)
	for _, c := range []struct {
		at     time.Duration
		signal syscall.Signal
		isNew  bool
	}{
		{1000, syscall.SIGTERM, true},
		{1000, syscall.SIGTERM, false},
		{1499, syscall.SIGTERM, false},
		{1500, syscall.SIGTERM, true}, // the repeats have not moved the window
		{1501, syscall.SIGINT, true},
	} {
		j.now = c.at * time.Millisecond
		if got := j.beginStop(c.signal, j.now, false, nil); got != c.isNew {
			t.Errorf("%v at %v is a new stop: %v", c.signal, j.now, got)
		}
	}
}

func TestDeadlines(t *testing.T) {
	const (
		s           = time.Second
		failure     = 3 << 8 // a wait status
		endOfLease  = 1000 * s
		killAtLease = endOfLease - s
	)
	for name, c := range map[string]struct {
		state                  state
		mode                   KillMode
		halfway, orphans, kill time.Duration
	}{
		"running":              {state{}, KillAuto, never, never, killAtLease},
		"success":              {state{ExitedAt: 100 * s}, KillAuto, never, never, killAtLease},
		"failure":              {state{ExitedAt: 100 * s, Status: failure}, KillAuto, 110 * s, never, 120 * s},
		"stop":                 {state{StoppedAt: 100 * s}, KillAuto, never, never, killAtLease},
		"exit after a stop":    {state{StoppedAt: 100 * s, ExitedAt: 105 * s, Status: failure}, KillAuto, never, 115 * s, killAtLease},
		"stop after a success": {state{ExitedAt: 100 * s, StoppedAt: 105 * s, StoppedAfterExit: true}, KillAuto, never, 115 * s, killAtLease},
		"stop after a failure": {state{ExitedAt: 100 * s, Status: failure, StoppedAt: 105 * s, StoppedAfterExit: true}, KillAuto, 110 * s, never, 120 * s},
		"loss":                 {state{EndedAt: 100 * s}, KillAuto, 105 * s, never, 110 * s},
		"loss in mixed mode":   {state{EndedAt: 100 * s}, KillMixed, never, never, 110 * s},
		"loss during a stop":   {state{StoppedAt: 90 * s, ExitedAt: 95 * s, EndedAt: 100 * s}, KillAuto, 105 * s, never, 110 * s},
		"loss near the expiry": {state{EndedAt: 995 * s}, KillAuto, 997 * s, never, killAtLease},
	} {
		j := &job{state: c.state, plan: plan{Mode: c.mode, KillAfter: 10 * s, Margin: s}, tree: new(tree)}
		j.LeaseEnd = endOfLease
		if j.halfwayTime() != c.halfway || j.orphanLimit() != c.orphans || j.killTime() != c.kill {
			t.Errorf("%s: SIGTERM for the rest at %v, limit for orphans at %v, SIGKILL at %v", name, j.halfwayTime(), j.orphanLimit(), j.killTime())
		}
	}
}

func TestFind(t *testing.T) {
	plain := filepath.Join(t.TempDir(), "plain")
	if err := os.WriteFile(plain, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]error{"sh": nil, "/bin/sh": nil, "no-such-command": ErrNotFound, "/no/such": ErrNotFound, plain: ErrNotExecutable} {
		if _, err := Find(name); err != want {
			t.Errorf("Find(%q): %v, want %v", name, err, want)
		}
	}
}

func TestIgnoredSignalsStayIgnored(t *testing.T) {
	signal.Ignore(syscall.SIGUSR2)
	defer signal.Reset(syscall.SIGUSR2)
	for _, sig := range Caught() {
		if sig == syscall.SIGUSR2 {
			t.Error("an ignored signal is caught")
		}
	}
}

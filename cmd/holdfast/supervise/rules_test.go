//go:build unix

package supervise

import (
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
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
	const never = time.Hour
	ms := time.Millisecond
	for name, c := range map[string]struct {
		signal  syscall.Signal
		sentAt  []time.Duration // after the stop
		stalled time.Duration   // the supervisor does not poll from 50 ms until this time
		endsAt  time.Duration
	}{
		"immediate repeat":      {signal: syscall.SIGTERM, sentAt: []time.Duration{0}, endsAt: never},
		"delayed repeat":        {signal: syscall.SIGTERM, sentAt: []time.Duration{100 * ms}, endsAt: never},
		"end of the window":     {signal: syscall.SIGTERM, sentAt: []time.Duration{500 * ms}, endsAt: never},
		"other stop signal":     {signal: syscall.SIGHUP, sentAt: []time.Duration{100 * ms}, endsAt: never},
		"repeats are read late": {signal: syscall.SIGTERM, sentAt: []time.Duration{100 * ms, 101 * ms}, stalled: time.Second, endsAt: never},
		"later stop":            {signal: syscall.SIGTERM, sentAt: []time.Duration{540 * ms}, endsAt: 540 * ms},
		"window does not move":  {signal: syscall.SIGINT, sentAt: []time.Duration{300 * ms, 600 * ms}, endsAt: 600 * ms},
		"later reload":          {signal: syscall.SIGUSR1, sentAt: []time.Duration{time.Second}, endsAt: never},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				signals := make(chan os.Signal, len(c.sentAt))
				stops := newLaterStops(signals, time.Now())

				endedAt := never
				for now := time.Duration(0); now < 2*time.Second && endedAt == never; now += ms {
					if slices.Contains(c.sentAt, now) {
						signals <- c.signal
					}
					stalled := now >= 50*ms && now < c.stalled
					if now%leftoverPollInterval == 0 && !stalled && stops.poll() {
						endedAt = now
					}
					time.Sleep(ms)
				}
				if endedAt != c.endsAt {
					t.Errorf("the wait ended after %v, want %v", endedAt, c.endsAt)
				}
			})
		})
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

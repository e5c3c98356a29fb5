package client

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestStepTimerAllowsOnceForALateProcess(t *testing.T) {
	for late, want := range map[time.Duration]time.Duration{0: time.Second, time.Minute: time.Second + pauseTolerance} {
		synctest.Test(t, func(t *testing.T) {
			expired := make(chan time.Time, 1)
			s := stepTimer{expire: func() { expired <- time.Now() }}
			for step := range 2 {
				began := time.Now()
				s.start(time.Second)
				s.mu.Lock()
				s.due = s.due.Add(-late) // virtual timers are never late
				s.mu.Unlock()
				if got := (<-expired).Sub(began); got != want {
					t.Errorf("step %d, %v late: expired after %v, want %v", step, late, got, want)
				}
			}
			s.start(time.Second)
			s.fire()
			s.stop()
			if s.fire(); len(expired) > 0 {
				t.Error("the timer of a finished step ended the handshake")
			}
		})
	}
}

package client

import (
	"context"
	"net"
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

// A context's deadline makes no allowance for a late process, so only a custom dialer gets one.
func TestStepTimerLimitsConnecting(t *testing.T) {
	for _, custom := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			hang := func(ctx context.Context, _, _ string) (net.Conn, error) {
				if _, has := ctx.Deadline(); has != custom {
					t.Errorf("custom dialer: %v, deadline: %v", custom, has)
				}
				<-ctx.Done()
				return nil, ctx.Err()
			}
			c, err := newClient([]string{"127.0.0.1:1"}, []Option{withClock(testClock())})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if c.cfg.dialer.Connect = hang; custom {
				c.cfg.dial = hang
			}
			began := time.Now()
			if _, err = c.connector.handshake(t.Context(), target{Name: "127.0.0.1:1"}); !isTimeout(err) || time.Since(began) != defaultDialTimeout {
				t.Errorf("got %v after %v", err, time.Since(began))
			}
		})
	}
}

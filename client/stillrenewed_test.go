package client

import (
	"log/slog"
	"strings"
	"testing"
	"time"
)

func TestStillRenewedIntervalsDoubleUpToTheCap(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		lines := make(lineWriter, 100)
		cl, p := w.open(WithLogger(slog.New(slog.NewTextHandler(lines, &slog.HandlerOptions{Level: slog.LevelWarn}))))
		lock := p.mustAcquire(cl, "k", 7, WithLease(time.Minute), WithRenewalUntilRelease())
		w.remove("a:1")
		_ = p.conn.Close()
		cl.Close()
		time.Sleep(20 * time.Minute)
		wantErr(t, lock.Release(t.Context()), ErrNotHeld, ErrClosed)
		var got []string
		for len(lines) > 0 {
			_, sinceLoss, _ := strings.Cut(<-lines, "since_loss=")
			got = append(got, strings.TrimSpace(sinceLoss))
		}
		if want := "1m0s 3m0s 7m0s 12m0s 17m0s"; strings.Join(got, " ") != want {
			t.Errorf("warnings came %v after the loss, want %s", got, want)
		}
	})
}

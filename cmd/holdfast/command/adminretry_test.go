package command

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"
)

func TestRetryOfReads(t *testing.T) {
	const never = 1 << 30
	for name, c := range map[string]struct {
		timeout    time.Duration
		leaderless int32 // status requests before the node has a leader
		failures   []int // exit codes of the first calls
		calls      int
		code       int
	}{
		"no timeout makes one call":         {0, never, []int{ExitUnavailable}, 1, ExitUnavailable},
		"waits for a leader":                {time.Minute, 2, nil, 1, 0},
		"uses a stale node at the timeout":  {time.Millisecond, never, nil, 1, 0},
		"repeats after an outage":           {time.Minute, 0, []int{ExitUnavailable, ExitUnavailable}, 3, 0},
		"does not repeat a refusal":         {time.Minute, 0, []int{ExitRefused}, 1, ExitRefused},
		"does not repeat after a full disk": {time.Minute, 0, []int{ExitFailed}, 1, ExitFailed},
	} {
		t.Run(name, func(t *testing.T) {
			var polls atomic.Int32
			srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				role := "candidate"
				if polls.Add(1) > c.leaderless {
					role = "leader"
				}
				fmt.Fprintf(w, `{"role": %q}`, role)
			}))
			defer srv.Close()
			o, calls := &adminClient{admins: []string{srv.Listener.Addr().String()}, timeout: c.timeout}, 0
			err := o.retry(t.Context(), func() error {
				if c.leaderless != never && polls.Load() <= c.leaderless {
					t.Error("called before there was a leader")
				}
				if calls++; calls <= len(c.failures) {
					return failf(c.failures[calls-1], "failure")
				}
				return nil
			})
			if code, _ := exitStatus(err); code != c.code || calls != c.calls {
				t.Errorf("exit code %d after %d calls, want %d after %d", code, calls, c.code, c.calls)
			}
		})
	}
}

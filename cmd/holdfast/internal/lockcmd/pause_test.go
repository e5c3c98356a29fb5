package lockcmd

import (
	"errors"
	"io"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

func TestWaiterIsToldOfAPause(t *testing.T) {
	const waiting = `holdfast: waiting for "job"[^:\n]*`
	const holder = waiting + `: held by .*1 waiter`
	paused := func(left string) string { return `the cluster grants no new locks for another ` + left + `.*\n` }
	for name, tc := range map[string]struct {
		before, during time.Duration // pauses
		held, cron     bool
		want           string
	}{
		"free key":               {before: time.Hour, want: waiting + ": " + paused("(1h|59m)")},
		"held key":               {before: time.Hour, held: true, want: holder + "; " + paused("(1h|59m)")},
		"begins during the wait": {during: time.Hour, held: true, want: holder + `\n` + waiting + ": " + paused("(1h|59m)")},
		"prolonged":              {before: 5 * time.Minute, during: time.Hour, want: waiting + ": " + paused("[45]m") + waiting + ": " + paused("(1h|59m)")},
		"no pause":               {held: true, want: holder + `\n`},
		"outlasts the wait":      {before: 3 * time.Hour, want: waiting + `\n`}, // the error names the pause
		"under cron":             {before: time.Hour, cron: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
				if tc.held {
					if _, err := c.Client().Acquire(t.Context(), "job", client.WithLease(10*time.Minute), client.WithoutRenewal()); err != nil {
						t.Fatal(err)
					}
				}
				pauseGrants(t, c, tc.before)

				var stderr strings.Builder
				env := cli.New([]string{"CI=true"}, nil, io.Discard, &stderr)
				if tc.cron {
					env.Environ = nil
				}
				cfg := new(lockConfig)
				lockCommand(env, cfg)
				cfg.keys = []string{"job"}
				cfg.wait = 2 * time.Hour
				w := newWaiter(env, cfg.lockRequest)
				cl := c.Client(w.clientOptions(client.Hooks{})...)

				result := make(chan error, 1)
				go func() {
					_, err := w.acquire(t.Context(), cl, client.WithoutRenewal())
					result <- err
				}()
				time.Sleep(time.Minute)
				if tc.during > 0 {
					pauseGrants(t, c, tc.during)
				}
				if err := <-result; (err != nil) != (tc.before > cfg.wait) {
					t.Errorf("acquire: %v", err)
				}
				synctest.Wait()
				if !regexp.MustCompile(`\A` + tc.want + `\z`).MatchString(stderr.String()) {
					t.Errorf("stderr does not match %s:\n%s", tc.want, &stderr)
				}
			})
		})
	}
}

// A waiter whose leader has failed gets Busy from the next one.
func TestPauseIsNoLackOfCapacity(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		pauseGrants(t, c, 10*time.Minute)
		l := virtualOnce(c)
		result := make(chan error)
		go func() {
			_, err := l.Acquire(t.Context())
			result <- err
		}()
		time.Sleep(time.Minute)
		pauseGrants(t, c, 3*time.Hour)
		outage(c)

		err := <-result
		if err == nil || strings.Contains(err.Error(), "capacity") || !strings.Contains(err.Error(), "grants no new locks") {
			t.Errorf("got %v", err)
		}
	})
}

func TestReleaseSaysWhenABrokenLockIsFree(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		cl := c.Client()
		lock, err := cl.Acquire(t.Context(), "job", client.WithLease(time.Hour), client.WithoutRenewal())
		if err != nil {
			t.Fatal(err)
		}
		wantRelease := func(token uint64, pattern string) {
			t.Helper()
			err := explainNotHeld(t.Context(), cl, "job", token, cl.ReleaseToken(t.Context(), "job", token))
			if !errors.Is(err, client.ErrNotHeld) || !regexp.MustCompile(pattern).MatchString(err.Error()) {
				t.Errorf("got %v, want %s", err, pattern)
			}
		}

		if err := cl.ReleaseTokenAfter(t.Context(), "job", lock.Token(), time.Minute); err != nil { // as a graceful break does
			t.Fatal(err)
		}
		wantRelease(lock.Token(), `not held: .* is free in 1m, at 2`)
		wantRelease(lock.Token()-1, `not held$`)
		time.Sleep(2 * time.Minute)
		wantRelease(lock.Token(), `not held$`)
	})
}

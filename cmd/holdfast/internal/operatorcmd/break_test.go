package operatorcmd

import (
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

func TestGracefulBreakOutlastsItsLeader(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		leader := c.Leader()
		follower := all.at(c.Others(leader)[0])
		conn := leader.Dial()
		start := time.Now()
		conn.Lock("jobs/a", 30)
		conn.Lock("jobs/b", 20)
		time.Sleep(5 * time.Second)
		follower.exits(exit.NotHeld, "break free --graceful")
		follower.exits(0, "break --prefix jobs/ --graceful --dry-run", "would gracefully break 2 locks")
		follower.exits(0, "break jobs/a --graceful", `gracefully broke lock jobs/a .*; free in 2[45]`)
		follower.exits(0, "break --prefix jobs/ --graceful --yes",
			`gracefully broke 1 lock with the prefix jobs/, besides 1 already ending; free in 2[45]`)

		leader.Kill()
		time.Sleep(5 * time.Second)
		again := decodeOutput[adminapi.Changed](follower, "break jobs/a --graceful")
		freeAt := time.Now().Add(time.Duration(*again.FreeInMS) * time.Millisecond)
		follower.exits(0, "history jobs/a --since 1s", `broken by .*, gracefully with a delay of 2[45]`)
		follower.exits(0, "break jobs/b --now", "ended the delayed release")
		_, err := c.Client().Acquire(all.t.Context(), "jobs/a", client.WithWait(time.Minute))
		if err != nil || time.Since(start) < 30*time.Second || time.Since(freeAt).Abs() > time.Second {
			all.t.Errorf("acquired after %v, announced for %v: %v", time.Since(start), freeAt.Sub(start), err)
		}
	})
}

// Exit code 0 of a plain break means that the grants are gone, and that their leases were not cut short.
func TestPlainBreakWaitsForTheLease(t *testing.T) {
	for _, command := range []string{"break jobs/a", "break --prefix jobs/ --yes"} {
		for name, fault := range map[string]func(*virtual.Cluster){
			"healthy":       func(*virtual.Cluster) {},
			"leader change": func(c *virtual.Cluster) { c.Leader().Kill() },
		} {
			t.Run(command+", "+name, func(t *testing.T) {
				operate(t, func(all operator, c *virtual.Cluster) {
					cl := c.Client()
					ctx := all.t.Context()
					start := time.Now()
					if _, err := cl.Acquire(ctx, "jobs/a", client.WithLease(time.Minute)); err != nil {
						all.t.Fatal(err)
					}

					time.AfterFunc(10*time.Second, func() { fault(c) })
					all.exits(0, command, `gracefully broke .*; free in (59|1m)`)
					if took := time.Since(start); took < time.Minute || took > 90*time.Second {
						all.t.Errorf("the break returned after %v", took)
					}
					if _, err := cl.Acquire(ctx, "jobs/a", client.WithWait(0)); err != nil {
						all.t.Errorf("after the break: %v", err)
					}
				})
			})
		}
	}
}

func TestPlainBreakSparesTheNextHolder(t *testing.T) {
	for _, command := range []string{"break jobs/a", "break --prefix jobs/ --yes"} {
		t.Run(command, func(t *testing.T) {
			operate(t, func(all operator, c *virtual.Cluster) {
				c.Leader().Dial().Lock("jobs/a", 10)
				next := c.Client().Submit("jobs/a")
				all.exits(0, command)
				lock, err := next.Result()
				if err != nil || lock.Keep(all.t.Context()) != nil {
					all.t.Errorf("%s: the next holder has no lock: %v", command, err)
				}
			})
		})
	}
}

func TestBreaksThatDoNotWait(t *testing.T) {
	for command, want := range map[string]struct {
		code         int
		job, marker  bool // are still taken
		jobIsRenewed bool
	}{
		"break job":                          {code: exit.Timeout, job: true, marker: true},
		"break --prefix job --yes":           {code: exit.Timeout, job: true, marker: true},
		"break job --graceful":               {job: true, marker: true},
		"break job --now":                    {marker: true},
		"break job --graceful=false":         {marker: true},
		"break --prefix job --yes --now":     {},
		"break job.holdfast-once":            {job: true, jobIsRenewed: true},
		"break job.holdfast-once --graceful": {job: true, marker: true, jobIsRenewed: true},
		"break job --now --graceful":         {code: exit.Usage, job: true, marker: true, jobIsRenewed: true},
		"break job --now --token=":           {code: exit.Usage, job: true, marker: true, jobIsRenewed: true},
	} {
		t.Run(command, func(t *testing.T) {
			operate(t, func(all operator, c *virtual.Cluster) {
				cl := c.Client()
				ctx := all.t.Context()
				job, err := cl.Acquire(ctx, "job", client.WithLease(maxBreakWait+time.Minute))
				if err != nil {
					all.t.Fatal(err)
				}
				c.Leader().Dial().Lock("job.holdfast-once", 60)

				start := time.Now()
				all.exits(want.code, command)
				if took := time.Since(start); took > time.Second {
					all.t.Errorf("it took %v", took)
				}
				for key, taken := range map[string]bool{"job": want.job, "job.holdfast-once": want.marker} {
					if state, err := cl.Query(ctx, key); err != nil || (state.Token != 0) != taken {
						all.t.Errorf("%s: %+v, %v", key, state, err)
					}
				}
				if err := job.Keep(ctx); (err == nil) != want.jobIsRenewed {
					all.t.Errorf("renewal: %v", err)
				}
			})
		})
	}
}

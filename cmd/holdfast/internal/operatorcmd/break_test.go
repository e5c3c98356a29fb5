package operatorcmd

import (
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/admin"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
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
		again := decodeOutput[admin.Changed](follower, "break jobs/a --graceful")
		freeAt := time.Now().Add(time.Duration(*again.FreeInMS) * time.Millisecond)
		follower.exits(0, "history jobs/a --since 1s", `broken by .*, gracefully with a delay of 2[45]`)
		follower.exits(0, "break jobs/b", "ended the delayed release")
		_, err := c.Client().Acquire(all.t.Context(), "jobs/a", client.WithWait(time.Minute))
		if err != nil || time.Since(start) < 30*time.Second || time.Since(freeAt).Abs() > time.Second {
			all.t.Errorf("acquired after %v, announced for %v: %v", time.Since(start), freeAt.Sub(start), err)
		}
	})
}

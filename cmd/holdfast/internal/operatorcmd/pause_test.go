package operatorcmd

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/admin"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// wantPaused checks whether a free key is refused.
func (o operator) wantPaused(want bool) {
	o.t.Helper()
	lock, err := o.c.Client().TryAcquire(o.t.Context(), "free")
	if err == nil {
		err = lock.Release(o.t.Context())
	}
	if errors.Is(err, client.ErrBusy) != want || (!want && err != nil) {
		o.t.Fatalf("want a pause: %v, but an acquire reports %v", want, err)
	}
}

func TestPauseCommand(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		t := all.t
		held, err := c.Client().Acquire(t.Context(), "held")
		if err != nil {
			t.Fatal(err)
		}
		all.exits(0, "pause end", "no pause to end")
		all.at(c.Others(c.Leader())[0]).exits(0, "pause 720h", `^paused grants for 720h0m0s \(cluster test\)$`)
		all.exits(0, "pause 1h", "in place of a pause that had 7")

		for _, n := range c.Nodes {
			n.Kill()
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		c.WaitReady()
		for _, n := range c.Nodes {
			all.exits(0, "leader transfer "+n.ID)
			all.wantPaused(true)
			if _, page := n.Get("/"); !strings.Contains(page, "grants no new locks for another") {
				t.Errorf("the page of %s does not show the pause", n.ID)
			}
		}
		all.exits(0, "status", "grants no new locks for another .*holdfast pause end")
		all.exits(0, "status -o json", `"pause_left_ms": 3\d{6},`)

		all.exits(0, "pause end", "^ended the pause")
		all.wantPaused(false)
		all.exits(0, "pause 20s")
		time.Sleep(19 * time.Second)
		all.wantPaused(true)
		time.Sleep(2 * time.Second)
		all.wantPaused(false)
		if err := held.Err(); err != nil {
			t.Errorf("the holder has lost its lock: %v", err)
		}
	})
}

func TestBadPauseChangesNothing(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		all.exits(0, "pause 1h")
		for arg, want := range map[string]string{"0s": "pause end", "-- -1m": "pause end", "721h": "720h", "10": "such as", "stop": "such as", "": "DURATION"} {
			all.exits(exit.Usage, "pause "+arg, want)
		}
		for _, ms := range []*int64{nil, new(int64(-1)), new(int64(1 << 62))} {
			if err := c.Leader().Change("/v1/pause", admin.Change{PauseMS: ms}); err == nil || !strings.Contains(err.Error(), "pause_ms") {
				all.t.Errorf("an invalid length: %v", err)
			}
		}
		all.wantPaused(true)
	})
}

func TestPauseCommandRefusals(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		for _, n := range c.Nodes {
			n.Stop()
			n.Config.FrontEnd.NoGrantsUntil = time.Now().Add(time.Hour)
		}
		c.Nodes[0].Start()
		c.Nodes[1].Start()
		c.WaitLeader()
		all.exits(exit.Refused, "pause 2h", "member n3 is unreachable")

		c.Nodes[2].Start()
		c.WaitReady()
		all.exits(0, "pause 2h")
		all.exits(exit.Refused, "pause end", "ended the pause.*--no-grants-until still pauses")
		all.wantPaused(true)
	})
}

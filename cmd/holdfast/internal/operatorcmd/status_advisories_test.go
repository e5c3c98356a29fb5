package operatorcmd

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/monitor/advisory"
	"github.com/holdfast-lock/holdfast/internal/monitor/drift"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// expectSummary checks what the page of n1 says, once the nodes have measured and told each other.
func (o operator) expectSummary(level, text string, advisories int) {
	o.t.Helper()
	time.Sleep(2*drift.Interval + time.Second)
	var got adminapi.Overview
	o.c.Nodes[0].GetJSON("/v1/overview", &got)
	if got.Health.Level != level || !strings.Contains(got.Health.Text, text) || len(got.Status.Advisories) != advisories {
		o.t.Errorf("%+v with %+v, want %s, %q and %d advisories", got.Health, got.Status.Advisories, level, text, advisories)
	}
}

func TestFullDiskIsOnlyReported(t *testing.T) {
	t.Parallel()
	var free atomic.Int64
	tune := func(cfg *node.Config) {
		if cfg.Cluster.NodeID != "n1" {
			cfg.MeasureDisk = func(string) advisory.Disk { return advisory.Disk{Inodes: new(free.Load())} }
		}
	}
	virtual.Run(t, virtual.Config{Tune: tune}, func(t *testing.T, c *virtual.Cluster) {
		all := operator{t, c, []string{c.Nodes[0].Admin, c.Nodes[1].Admin, c.Nodes[2].Admin}}
		all.expectSummary("warn", "The disk of n3 has only 0 inodes free", 2)
		for _, o := range []operator{all, all.at(c.Nodes[0])} {
			o.exits(0, "status --expect-voters 3", `(4m15s|:\d+) *-?\n.*warning: the disk of n2 .*\n.*warning: the disk of n3 .*\n\z`)
		}
		if status := all.exits(0, "status -o json"); strings.Contains(status, `"ready": false`) || strings.Contains(status, "\"problems\": [\n") {
			t.Errorf("scripts would act on this:\n%s", status)
		}

		free.Store(1e6)
		all.expectSummary("ok", "All 3 voters", 0)
	})
}

func TestFollowerWithoutSessionsIsANote(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		c.Transfer(c.Nodes[0])
		c.Net.Cut(virtual.ClientHost, c.Nodes[2].Host)
		for range 8 {
			if _, err := c.Client().Acquire(all.t.Context(), time.Now().String()); err != nil {
				all.t.Fatal(err)
			}
		}
		all.expectSummary("ok", "Follower n3 has no client sessions, while n2 has 8", 1)
		all.at(c.Nodes[0]).exits(0, "status --expect-voters 3", "note: follower n3 has no client sessions")

		c.Nodes[2].Kill()
		all.expectSummary("warn", "n3 is unreachable", 0)
	})
}

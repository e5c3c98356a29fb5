package systemtest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/history"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/wire"
)

func historyOf(c *Cluster, n *Node, query string) (page history.Page, text string) {
	c.WaitApplied(n)
	n.GetJSON("/v1/history?limit=1000&"+query, &page)
	raw, _ := json.Marshal(page)
	return page, string(raw)
}

// TestHistoryOnEveryNode also checks that both log stores keep the time of an entry.
func TestHistoryOnEveryNode(t *testing.T) {
	t.Parallel()
	tune := func(cfg *node.Config) {
		if cfg.Cluster.NodeID == "n2" {
			cfg.Cluster.LogStore = "bolt"
		}
		cfg.Cluster.SnapshotInterval, cfg.Cluster.SnapshotThreshold, cfg.Cluster.TrailingLogs = time.Second, 32, 64
	}
	Run(t, Config{Tune: tune}, func(t *testing.T, c *Cluster) {
		c.Transfer(c.Nodes[0])
		conn, began := c.Leader().Dial(), time.Now()
		token := conn.Lock("broken", 255)
		conn.Lock("expired", 1)
		time.Sleep(30 * time.Second) // the ticks cause a snapshot
		for _, n := range c.Nodes {
			n.Kill()
			n.Start()
			c.WaitReady()
		}
		if err := c.Nodes[1].Change("/v1/locks/break", adminapi.Change{Key: "broken", Token: fmt.Sprint(token)}); err != nil {
			t.Fatal(err)
		}
		page, want := historyOf(c, c.Leader(), "")
		if rows := page.Rows; len(rows) != 2 || len(page.Gaps) > 0 || rows[0].Ended != history.Broken || rows[0].BrokenBy == "" ||
			rows[0].StartedAt == nil || rows[0].StartedAt.Sub(began).Abs() > Prompt || rows[1].Ended != history.Expired {
			t.Fatalf("the leader has %s", want)
		}
		for _, n := range c.Nodes {
			n.Stop()
			n.Start()
			c.WaitReady()
			if _, got := historyOf(c, n, ""); got != want {
				t.Errorf("%s has %s\nwant %s", n.ID, got, want)
			}
		}

		c.Transfer(c.Nodes[1]) // the WAL would keep serving the compacted entries of its last segment
		absent := c.Others(c.Leader())[0]
		absent.Kill()
		conn, began = c.Leader().Dial(), time.Now()
		conn.Lock("missed", 1)
		conn.Lock("ticking", 255)
		time.Sleep(time.Minute)
		absent.Start()
		c.WaitReady()
		page, got := historyOf(c, absent, "key=missed")
		if gaps := page.Gaps; len(page.Rows) > 0 || len(gaps) != 1 || gaps[0].What() != "no records" || gaps[0].From.After(began) || gaps[0].To.Before(began.Add(time.Second)) {
			t.Errorf("after catching up from a snapshot, %s has %s", absent.ID, got)
		}
	})
}

// The replies to a handshake and to reads are not grants.
func TestClientsCountOnlyGrantsAsGranted(t *testing.T) {
	t.Parallel()
	Run(t, Config{Nodes: 1}, func(t *testing.T, c *Cluster) {
		_, err := c.Client(client.WithLabel("worker")).Acquire(t.Context(), "job")
		check(t, err)
		var list activity.ClientList
		c.Leader().GetJSON("/v1/clients", &list)
		i := slices.IndexFunc(list.Clients, func(c activity.Client) bool { return c.Label == "worker" })
		if i < 0 || list.Clients[i].Totals.Granted != 1 {
			t.Fatalf("after one grant: %+v", list.Clients)
		}
	})
}

func TestExpiriesAreLogged(t *testing.T) {
	t.Parallel()
	Run(t, Config{Nodes: 1}, func(t *testing.T, c *Cluster) {
		n := c.Nodes[0]
		conn := n.Dial()
		for i := range 50 {
			conn.Send(wire.Request{Op: wire.OpAcquire, Lease: 1, Text: fmt.Append(nil, "key", i)})
		}
		time.Sleep(12 * time.Second)
		if log := n.Log(); strings.Count(log, `"lease expired"`) != 20 || !strings.Contains(log, "key=key0 ") || !strings.Contains(log, "unlogged=30") {
			t.Fatal(log)
		}
		n.Dial().Lock("later", 1)
		time.Sleep(2 * time.Second)
		n.Stop()
		n.Start() // replaying the log must not log them again
		c.WaitReady()
		if log := n.Log(); strings.Count(log, `"lease expired"`) != 21 {
			t.Fatal(log)
		}
	})
}

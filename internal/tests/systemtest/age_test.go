package systemtest

import (
	"context"
	"maps"
	"math"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/internal/monitor/holds"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

func withCronPrefix(cfg *node.Config) {
	cfg.Prefixes = []holds.Prefix{{Text: "cron/", MaxAge: time.Hour}}
}

// prefixMetrics returns the metrics of the prefix cron/, by the end of their names.
func prefixMetrics(n *Node) map[string]float64 {
	_, page := n.Get("/metrics")
	values := map[string]float64{}
	for _, m := range regexp.MustCompile(`holdfast_prefix_(\w+)\{prefix="cron/"\} (\S+)`).FindAllStringSubmatch(page, -1) {
		values[m[1]], _ = strconv.ParseFloat(m[2], 64)
	}
	return values
}

// n1 sees the grant, n2 keeps no history, and n3 receives the grant in a snapshot.
func TestAgeIsExactOrALowerBound(t *testing.T) {
	t.Parallel()
	tune := func(cfg *node.Config) {
		withCronPrefix(cfg)
		cfg.Cluster.LogStore = "bolt" // the WAL would keep serving compacted entries
		cfg.Cluster.SnapshotInterval = time.Second
		cfg.Cluster.SnapshotThreshold = 32
		cfg.Cluster.TrailingLogs = 64
		if cfg.Cluster.NodeID == "n2" {
			cfg.Cluster.HistoryBytes = 0
		}
	}
	Run(t, Config{Tune: tune, TLS: true}, func(t *testing.T, c *Cluster) {
		expect := func(n *Node, since time.Time, wantExact bool) {
			t.Helper()
			c.WaitReady()
			c.Transfer(n)
			time.Sleep(10 * time.Second)
			compare := func(source string, age time.Duration, exact bool) {
				t.Helper()
				slack := 5 * time.Second // for catching up
				if exact {
					slack = Prompt
				}
				if want := time.Since(since); exact != wantExact || age > want+time.Millisecond || age < want-slack {
					t.Errorf("%s of %s: age %v, exact %v; want %v, %v", source, n.ID, age, exact, want, wantExact)
				}
			}
			holders, err := c.Client().Holders(t.Context(), "cron/a")
			check(t, err)
			compare("holders", holders.List[0].Age, holders.List[0].AgeExact)
			lock := n.Locks("").Locks[0]
			compare("locks", time.Duration(lock.AgeMS)*time.Millisecond, lock.AgeExact)
			m := prefixMetrics(n)
			compare("metrics", time.Duration(m["oldest_age_seconds"]*float64(time.Second)), m["oldest_age_exact"] == 1)
			if _, page := n.Get("/locks"); strings.Contains(page, ">at least ") == wantExact {
				t.Errorf("the page of %s, with exact %v:\n%s", n.ID, wantExact, page)
			}
		}
		c.Transfer(c.Nodes[0])
		cl := c.Client()
		check(t, cl.Do(t.Context(), "connect", func(context.Context) error { return nil }))
		c.Nodes[2].Kill()
		granted := time.Now()
		_, err := cl.Acquire(t.Context(), "cron/a", client.WithLease(time.Minute))
		check(t, err)
		time.Sleep(time.Minute)
		started := time.Now()
		c.Nodes[2].Start()
		expect(c.Nodes[2], started, false)
		expect(c.Nodes[1], granted, false)
		expect(c.Nodes[0], granted, true)

		for _, n := range c.Nodes {
			n.Kill()
		}
		time.Sleep(20 * time.Second)
		started = time.Now()
		for _, n := range c.Nodes {
			n.Start()
		}
		expect(c.Nodes[0], granted, true)
		expect(c.Nodes[1], started, false)
	})
}

func TestPrefixMetrics(t *testing.T) {
	t.Parallel()
	Run(t, Config{Tune: withCronPrefix}, func(t *testing.T, c *Cluster) {
		cl := c.Client()
		check(t, cl.Do(t.Context(), "cron/done", func(context.Context) error { return nil }, client.WithAtLeast(time.Hour)))
		c.Leader().Dial().Lock("cron/job"+jobs.MarkerSuffix, 255) // its writer crashed before the delayed release
		for _, key := range []string{"other", "cron/old", "cron/new"} {
			c.Leader().Dial().Lock(key, 255)
			go func() { _, _ = cl.Acquire(t.Context(), key, client.WithWait(time.Hour)) }()
			time.Sleep(5 * time.Second)
		}
		got := prefixMetrics(c.Leader())
		got["oldest_age_seconds"] = math.Round(got["oldest_age_seconds"])
		want := map[string]float64{
			"holders": 4, "waiters": 2, "oldest_age_seconds": 10, "oldest_age_exact": 1, "max_age_seconds": 3600,
		}
		if !maps.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		follower := c.Others(c.Leader())[0]
		if got := prefixMetrics(follower); got["holders"] != 4 {
			t.Errorf("a follower exports %v", got)
		}
		c.Isolate(follower)
		time.Sleep(10 * time.Second)
		if got := prefixMetrics(follower); len(got) > 0 {
			t.Errorf("a node that is cut off exports %v", got)
		}
	})
}

package operatorcmd

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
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

// wantPauseMetric checks the start of the leader's value for the time left.
func (o operator) wantPauseMetric(pattern string) {
	o.t.Helper()
	_, metrics := o.c.Leader().Get("/metrics")
	if !regexp.MustCompile(`\nholdfast_grant_pause_remaining_seconds ` + pattern).MatchString(metrics) {
		o.t.Errorf("the time left does not match %s:\n%s", pattern, metrics)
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
		all.at(c.Others(c.Leader())[0]).exits(0, "pause 30d", `^paused grants for 720h0m0s \(cluster test\)$`)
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
			if _, page := n.Get("/"); !strings.Contains(page, "Grants are paused until") {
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
		all.wantPauseMetric(`[1-9]`)
		time.Sleep(2 * time.Second)
		all.wantPaused(false)
		all.wantPauseMetric(`0\n`)
		if err := held.Err(); err != nil {
			t.Errorf("the holder has lost its lock: %v", err)
		}
	})
}

func TestBadPauseChangesNothing(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		all.exits(0, "pause 1h")
		for arg, want := range map[string]string{
			"0s": "pause end", "0": "pause end", "0d": "pause end", "-- -1m": "pause end", "721h": "30d", "31d": "30d",
			"10": "no unit", "1.5": "no unit", "1h30": "such as", "1M": "months", "stop": "such as", "": "DURATION",
		} {
			all.exits(exit.Usage, "pause "+arg, want)
		}
		for _, ms := range []*int64{nil, new(int64(-1)), new(int64(1 << 62))} {
			if err := c.Leader().Change("/v1/pause", adminapi.Change{PauseMS: ms}); err == nil || !strings.Contains(err.Error(), "pause_ms") {
				all.t.Errorf("an invalid length: %v", err)
			}
		}
		all.wantPaused(true)
	})
}

// save returns the name of a new backup.
func (o operator) save() string {
	file := filepath.Join(o.t.TempDir(), "locks.tar")
	if err := os.WriteFile(file, []byte(o.exits(0, "snapshot save -")), 0o600); err != nil {
		o.t.Fatal(err)
	}
	return file
}

// loseAll replaces the cluster with an empty one.
func loseAll(c *virtual.Cluster) {
	for _, n := range c.Nodes {
		n.Kill()
		n.WipeDisk()
	}
	for _, n := range c.Nodes {
		n.Start()
	}
	c.WaitReady()
}

func TestRestorePausesForGrantsThatTheBackupLacks(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		file := all.save()
		all.exits(0, "snapshot restore "+file, "not paused, because the backup is from this cluster's past")
		all.wantPaused(false)

		loseAll(c)
		all.wantPaused(false) // so the cluster has been used
		all.exits(0, "snapshot restore --no-pause "+file)
		all.wantPaused(false)
		all.at(c.Others(c.Leader())[0]).exits(0, "snapshot restore "+file,
			`paused grants for 24h1m0s, until 2\S+Z, because .*--max-lease.* above 4m15s .*"holdfast pause 5m15s".*holdfast pause end`)
		all.wantPaused(true)

		all.exits(0, "pause 2h")
		all.exits(0, "snapshot restore "+file, `paused grants for 24h1m0s.*"holdfast pause (2h|1h59m)`)
		all.exits(0, "pause 2d")
		all.exits(0, "snapshot restore "+file, "grants stay paused for (48h|47h59m)")
		during := all.save()
		loseAll(c)
		all.exits(0, "snapshot restore "+during, "paused grants for (48h|47h59m).* left of a pause")
	})
}

func TestBackupThatIsAheadPausesUnlessItIsRefused(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		write := func(cluster string, index uint64) string {
			takeover := &fsm.Takeover{NodeID: "n1", ClusterID: c.Leader().Parts().Cluster.Table().ClusterID()}
			entry, _ := fsm.AppendEntry(nil, &fsm.Entry{Ops: []fsm.Op{{Kind: fsm.KindTakeover, Takeover: takeover}}})
			table := seeded.NewTable()
			table.Apply(index, entry)

			var archive bytes.Buffer
			file := filepath.Join(all.t.TempDir(), "locks.tar")
			err := backup.Write(&archive, backup.Manifest{Cluster: cluster, Taken: time.Now()}, table.Freeze())
			if err := errors.Join(err, os.WriteFile(file, archive.Bytes(), 0o600)); err != nil {
				all.t.Fatal(err)
			}
			return file
		}

		all.exits(exit.Refused, "snapshot restore "+write("other", 1000), "other")
		all.wantPaused(false)
		all.exits(0, "snapshot restore "+write("test", 1000), "paused grants")
		all.wantPaused(true)
	})
}

// The node that leads here has joined with an empty disk, and has no setting that pauses it.
func TestPauseOfARecoveryBindsEveryLeader(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		for _, n := range c.Nodes {
			n.Kill()
		}
		c.Nodes[0].RecoverWithPause(time.Minute)
		time.Sleep(time.Hour) // time without a leader does not count
		for _, n := range c.Nodes[1:] {
			n.WipeDisk()
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		c.WaitReady()
		all.exits(0, "leader transfer n3")
		all.wantPaused(true)
		time.Sleep(time.Minute)
		all.wantPaused(false)
	})
}

// The pause outlasts every lease that the nodes allow or the backup records, and no more.
func TestRestorePausesForTheLongestPossibleLease(t *testing.T) {
	for name, tc := range map[string]struct {
		lease, maxLease time.Duration // in the backup, and of the new cluster
		want            string
	}{
		"the backup has short leases": {time.Minute, 2 * time.Hour, `for 2h1m0s, .*"holdfast pause 5m15s"`},
		"the backup has the longest":  {2 * time.Hour, 2 * time.Hour, `for 2h1m0s, .*lease is 2h0m0s; "holdfast pause end"`},
		"--max-lease was lowered":     {3 * time.Hour, time.Hour, `for 3h1m0s, .*lease is 3h0m0s; "holdfast pause end"`},
	} {
		t.Run(name, func(t *testing.T) {
			operate(t, func(all operator, c *virtual.Cluster) {
				if _, err := c.Client().Acquire(all.t.Context(), "k", client.WithLease(tc.lease), client.WithoutRenewal()); err != nil {
					all.t.Fatal(err)
				}
				file := all.at(c.Leader()).save()
				for _, n := range c.Nodes {
					n.Config.FrontEnd.MaxLease = tc.maxLease
				}
				loseAll(c)
				all.exits(0, "snapshot restore "+file, tc.want)
			})
		})
	}
}

func TestPauseTakesTheUnitsOfOtherCommands(t *testing.T) {
	operate(t, func(all operator, _ *virtual.Cluster) {
		for text, want := range map[string]string{"1d": "24h0m0s", "1.5days": "36h0m0s", "1d12h": "36h0m0s", "90min": "1h30m0s", "2H": "2h0m0s"} {
			all.exits(0, "history --since "+text)
			all.exits(0, "pause "+text, "^paused grants for "+want)
		}
	})
}

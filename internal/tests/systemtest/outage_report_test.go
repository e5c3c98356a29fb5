package systemtest

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/node"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

func killFor(length time.Duration, nodes ...*Node) {
	for _, n := range nodes {
		n.Kill()
	}
	time.Sleep(length)
	for _, n := range nodes {
		n.Start()
	}
}

func snapshotEagerly(cfg *node.Config) {
	cfg.Cluster.SnapshotInterval = 100 * time.Millisecond
	cfg.Cluster.SnapshotThreshold = 1
	cfg.Cluster.TrailingLogs = 64
}

// awaitCalm waits until the followers have learned that the entries after a fault are committed, and a further
// fault would not count as the same outage.
func awaitCalm(c *Cluster) {
	c.WaitReady()
	time.Sleep(3 * time.Second)
}

var outageFaults = map[string]func(*Cluster, time.Duration){
	"lost quorum":    func(c *Cluster, length time.Duration) { killFor(length, c.Others(c.Leader())...) },
	"restart of all": func(c *Cluster, length time.Duration) { killFor(length, c.Nodes...) },
	"stalled disks":  pauseAllDisks,
}

// Node n2 keeps no history.
func TestOutageIsReported(t *testing.T) {
	t.Parallel()
	const length = 10 * time.Second
	tune := func(cfg *node.Config) {
		if cfg.Cluster.NodeID == "n2" {
			cfg.Cluster.HistoryBytes = 0
		}
	}
	for name, fault := range outageFaults {
		if testing.Short() && name != "restart of all" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Tune: tune}, func(t *testing.T, c *Cluster) {
				c.Leader().Dial().Lock("job", 255)
				began := time.Now()
				fault(c, length)
				awaitCalm(c)

				want := c.Leader().Status()
				lengthFits := want.LastOutage >= length-time.Second && want.LastOutage <= time.Since(began)
				if !lengthFits || want.LastOutageEnd.Before(began.Add(length)) {
					t.Errorf("an outage of %v ended after %v", want.LastOutage, want.LastOutageEnd.Sub(began))
				}

				// Neither a failover nor a replay changes the report.
				killFor(0, c.Leader())
				awaitCalm(c)
				for _, n := range c.Nodes {
					if got := n.Status(); got.LastOutage != want.LastOutage || !got.LastOutageEnd.Equal(want.LastOutageEnd) {
						t.Errorf("%s reports %v until %v, want %v until %v", n.ID, got.LastOutage, got.LastOutageEnd, want.LastOutage, want.LastOutageEnd)
					}
				}
			})
		})
	}
}

// No entry from before the outage is replayed.
func TestOutageAfterASnapshotIsReported(t *testing.T) {
	t.Parallel()
	Run(t, Config{Nodes: 1, Tune: snapshotEagerly}, func(t *testing.T, c *Cluster) {
		c.Leader().Dial().Lock("job", 255)
		time.Sleep(400 * time.Millisecond) // after the snapshot, and before the first tick
		killFor(10*time.Second, c.Nodes...)
		if got := c.WaitReady().Status().LastOutage; got < 10*time.Second {
			t.Errorf("an outage of %v", got)
		}
	})
}

func TestRoutineEventsAreNoOutage(t *testing.T) {
	t.Parallel()
	tune := func(cfg *node.Config) {
		snapshotEagerly(cfg)
		onBolt(cfg) // the WAL would keep serving the compacted entries of its last segment
	}
	Run(t, Config{Tune: tune}, func(t *testing.T, c *Cluster) {
		expectNone := func(event string) {
			awaitCalm(c)
			for _, n := range c.Nodes {
				if got := n.Status().LastOutage; got != 0 {
					t.Fatalf("after %s, %s reports an outage of %v", event, n.ID, got)
				}
			}
		}

		job := startJob(t, c, "job")
		awaitCalm(c)
		isolated := c.Leader()
		c.Isolate(isolated)
		c.WaitLeader(isolated)
		time.Sleep(10 * time.Second)
		c.Net.Heal()
		expectNone("a failover and an isolation")

		absent := c.Others(c.Leader())[0]
		absent.Kill()
		check(t, job.Release(t.Context()))
		time.Sleep(8 * time.Second)

		// The absent node gets a snapshot, and so sees grants before and after the idle time, but no release.
		conn := c.Leader().Dial()
		for i := range 100 {
			conn.Lock(fmt.Sprint("job", i), 255)
		}
		time.Sleep(2 * time.Second)
		absent.Start()
		expectNone("idleness")

		for _, n := range c.Nodes {
			n.Stop()
			n.Start()
			c.WaitReady()
		}
		expectNone("a rolling restart")
	})
}

// The outages are about as long as the default lease survives, and the jobs are in every phase between two renewals.
func TestNoJobIsStoppedByAnUnreportedOutage(t *testing.T) {
	t.Parallel()
	lengths := []time.Duration{7 * time.Second, 6250 * time.Millisecond, 5900 * time.Millisecond}
	if testing.Short() {
		lengths = lengths[:1]
	}
	const (
		jobs = 20
		// With this lease, Do stops a job as early as "holdfast lock" does with the default one.
		lease = 13 * time.Second
	)
	for name, fault := range outageFaults {
		var stoppedInAll int32
		for _, length := range lengths {
			t.Run(fmt.Sprint(name, " for ", length), func(t *testing.T) {
				Run(t, Config{}, func(t *testing.T, c *Cluster) {
					var stopped atomic.Int32
					holder := c.Client()
					for i := range jobs {
						go holder.Do(t.Context(), fmt.Sprint("job", i), func(ctx context.Context) error {
							<-ctx.Done()
							stopped.Add(1)
							return nil
						}, client.WithLease(lease))
						time.Sleep(lease / 3 / jobs)
					}
					fault(c, length)
					awaitCalm(c)

					reported := c.Leader().Status().LastOutage
					t.Logf("%d jobs stopped, %v reported", stopped.Load(), reported)
					if stopped.Load() > 0 && reported == 0 {
						t.Error("the outage was not reported")
					}
					stoppedInAll += stopped.Load()
				})
			})
		}
		if stoppedInAll == 0 {
			t.Errorf("%s stopped no job, so it proves nothing", name)
		}
	}
}

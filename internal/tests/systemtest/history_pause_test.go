package systemtest

import (
	"fmt"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/wire"
)

// overloadHandshakeGate makes a recently elected leader stop its clock for clients that wait for a handshake.
func overloadHandshakeGate(c *Cluster) {
	leader := c.Leader()
	leader.SetHandshakeTime(slowHandshake)
	for range 32 {
		caller := c.HTTPClient()
		go func() { _, _, _ = ReadResponse(caller.Get(c.URL(leader.HTTP, "/"))) }()
	}
	time.Sleep(10 * time.Second)
	leader.SetHandshakeTime(0)
}

// stallDisksUnderLoad makes the leader stamp entries that it can append only after the stall.
func stallDisksUnderLoad(c *Cluster) {
	conn := c.Leader().Dial()
	for _, n := range c.Nodes {
		n.PauseDisk(2500 * time.Millisecond)
	}
	for i := range 25 {
		conn.Send(wire.Request{Op: wire.OpAcquire, Lease: 1, Text: fmt.Append(nil, "load", i)})
		time.Sleep(100 * time.Millisecond)
	}
}

func slowDisks(c *Cluster) {
	for _, n := range c.Nodes {
		n.SetDiskLatency(2 * time.Second)
	}
	time.Sleep(20 * time.Second)
	for _, n := range c.Nodes {
		n.SetDiskLatency(DiskLatency)
	}
}

func freezeAllNodes(c *Cluster) {
	for _, n := range c.Nodes {
		n.Freeze()
	}
	time.Sleep(8 * time.Second)
	for _, n := range c.Nodes {
		n.Thaw()
	}
}

// Whatever stops the cluster clock, the wall clock goes on, and so does the time for which a grant is held. Besides the
// nodes that see the pause, one catches up on it from the leader, and one replays it after a restart.
func TestPausedExpiryCountsAsHeld(t *testing.T) {
	t.Parallel()
	const followerDelay = 500*time.Millisecond + Prompt // it learns of a commit with the next tick at the latest
	furtherDiskFaults := []string{"disk stall", "bolt stall under load", "slow disks"}
	for name, tc := range map[string]struct {
		cfg   Config
		pause func(*Cluster)
	}{
		"handshake gate":        {Config{TLS: true}, overloadHandshakeGate},
		"disk stall":            {Config{}, func(c *Cluster) { pauseAllDisks(c, 2500*time.Millisecond) }},
		"disk stall under load": {Config{}, stallDisksUnderLoad},
		"bolt stall under load": {Config{Tune: onBolt}, stallDisksUnderLoad},
		"long disk stall":       {Config{}, func(c *Cluster) { pauseAllDisks(c, 20*time.Second) }},
		"slow disks":            {Config{}, slowDisks},
		"frozen nodes":          {Config{}, freezeAllNodes},
	} {
		if testing.Short() && slices.Contains(furtherDiskFaults, name) {
			continue
		}
		t.Run(name, func(t *testing.T) {
			tc.cfg.Nodes = 5
			Run(t, tc.cfg, func(t *testing.T, c *Cluster) {
				conn := c.Leader().Dial()
				began := time.Now()
				token := conn.Lock("job", 255)
				time.Sleep(3 * time.Second)
				absent := c.Others(c.Leader())[0]
				c.Isolate(absent)

				lagBefore := clockLag(c, began)
				tc.pause(c)
				time.Sleep(10 * time.Second)
				c.Net.Heal()
				c.WaitReady()
				if paused := clockLag(c, began) - lagBefore; paused < 500*time.Millisecond {
					t.Fatalf("the cluster clock stopped for only %v", paused)
				}

				restarted := c.Others(c.Leader())[3]
				restarted.Kill()
				restarted.Start()
				c.WaitReady()
				time.Sleep(3 * time.Second)
				for _, n := range c.Nodes {
					lock := n.Locks("?prefix=job").Locks[0]
					age := time.Duration(lock.AgeMS) * time.Millisecond
					if want := time.Since(began); !lock.AgeExact || age > want+Prompt || age < want-followerDelay {
						t.Errorf("%s has the age %v, exact %v; want %v", n.ID, age, lock.AgeExact, want)
					}
				}

				check(t, c.Leader().Change("/v1/locks/break", adminapi.Change{Key: "job", Token: fmt.Sprint(token)}))
				held := time.Since(began)
				until := url.QueryEscape(began.Add(Prompt).Format(time.RFC3339Nano))
				for _, n := range c.Nodes {
					page, text := historyOf(c, n, "key=job&until="+until)
					if len(page.Rows) != 1 {
						t.Errorf("%s misses the grant at its start: %s", n.ID, text)
						continue
					}
					if got := time.Duration(*page.Rows[0].DurationMS) * time.Millisecond; (got - held).Abs() > Prompt {
						t.Errorf("%s has the duration %v, want %v", n.ID, got, held)
					}
				}
			})
		})
	}
}

// clockLag returns how far the cluster clock is behind the time since began, give or take a tick.
func clockLag(c *Cluster, began time.Time) time.Duration {
	return time.Since(began) - time.Duration(c.Leader().Locks("").ClusterClockMS)*time.Millisecond
}

package cluster

import (
	"fmt"
	"testing"
	"time"
)

// Each recovery follows the last after a second, as in a script. The lead is how far a leader's clock was once ahead.
func TestRecoveriesFromOneDirectoryReuseNoToken(t *testing.T) {
	t.Parallel()
	for _, lead := range []time.Duration{0, 500 * time.Millisecond, 3 * time.Second, time.Minute, 9 * time.Hour} {
		simulateSub(t, fmt.Sprint("lead of ", lead), func(t *testing.T) {
			c := newCluster(t, 1).start()
			tn := c.leader()
			m, table := savedAhead(t, lead)
			if _, err := tn.n.Restore(t.Context(), m, table, nil); err != nil {
				t.Fatal(err)
			}
			held := c.grant("held")
			highest := held
			oldDir := tn.cfg.DataDir
			oldID := tn.n.table.ClusterID()

			for range 4 {
				recoverAndStart(t, tn, oldDir)
				token := c.grant("new")
				if token <= highest {
					t.Fatalf("token %d after %d", token, highest)
				}
				highest = token
				if g, _ := tn.n.table.Lookup("held"); g.Token != held {
					t.Errorf("the recovered lock has the token %d, want %d", g.Token, held)
				}
				if tn.n.table.ClusterID() == oldID {
					t.Error("the recovered cluster has the old ID")
				}
			}
		})
	}
}

// With right clocks, no recovery puts the counter ahead of the clock, where a cluster without any copy would begin below it.
func TestEmptyClusterAfterRecoveriesReusesNoToken(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 1).start()
		tn := c.leader()
		for range 3 {
			recoverAndStart(t, tn, tn.cfg.DataDir)
			c.leader()
		}
		highest := c.grant("job")

		tn.kill()
		tn.wipe()
		time.Sleep(time.Second)
		tn.start()
		if token := c.grant("job"); token <= highest {
			t.Fatalf("token %d after %d", token, highest)
		}
	})
}

// recoverAndStart stops a node, and starts it a second later on a recovery of oldDir.
func recoverAndStart(t *testing.T, tn *testNode, oldDir string) {
	t.Helper()
	tn.shutdown()
	time.Sleep(time.Second)
	tn.cfg.DataDir += ".new"
	if _, err := Recover(oldDir, tn.cfg.DataDir, "", noPause); err != nil {
		t.Fatal(err)
	}
	tn.start()
}

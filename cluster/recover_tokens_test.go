package cluster

import (
	"testing"
	"time"
)

func TestRecoveriesFromOneDirectoryReuseNoToken(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 1).start()
		tn := c.leader()
		m, table := savedAhead(t, 9*time.Hour)
		if _, err := tn.n.Restore(t.Context(), m, table, nil); err != nil {
			t.Fatal(err)
		}
		held := c.grant("held")
		highest := held
		oldDir := tn.cfg.DataDir
		oldID := tn.n.table.ClusterID()

		for range 2 {
			tn.shutdown()
			time.Sleep(time.Second)
			tn.cfg.DataDir += ".new"
			if _, err := Recover(oldDir, tn.cfg.DataDir, "", noPause); err != nil {
				t.Fatal(err)
			}
			tn.start()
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

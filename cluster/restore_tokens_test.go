package cluster

import (
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/tokenfloor"
)

// savedAhead returns a backup with one lock, of a cluster in which a leader's clock was ahead by lead.
func savedAhead(t *testing.T, lead time.Duration) (backup.Manifest, *fsm.Table) {
	t.Helper()
	takeover := &fsm.Takeover{NodeID: "old", TokenFloor: tokenfloor.At(time.Now().Add(lead))}
	table := savedWith(t, fsm.Op{Kind: fsm.KindGrant, Key: "saved", Lease: time.Minute})
	raw, err := fsm.AppendEntry(nil, &fsm.Entry{Ops: []fsm.Op{{Kind: fsm.KindTakeover, Takeover: takeover}}})
	if err != nil {
		t.Fatal(err)
	}
	table.Apply(3, raw)
	return backup.Manifest{Cluster: "test", Taken: time.Now()}, table
}

func TestRebuildsFromOneBackupReuseNoToken(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		m, table := savedAhead(t, 9*time.Hour)
		highest := table.LastToken() + 20 // the original went on after the backup
		c := newCluster(t, 1)
		tn := c.nodes[0]

		for range 2 {
			tn.start()
			for _, want := range []Restoration{{Locks: 1, Restored: 1, Tokens: true}, {Locks: 1, Present: 1}} {
				if got, err := c.leader().n.Restore(t.Context(), m, table, nil); err != nil || got != want {
					t.Fatalf("%+v, %v; want %+v", got, err, want)
				}
			}
			if g, _ := tn.n.table.Lookup("saved"); g.Token != 501 {
				t.Errorf("the restored lock has the token %d", g.Token)
			}
			token := c.grant("new")
			if token <= highest {
				t.Fatalf("token %d after %d", token, highest)
			}
			highest = token
			eventually(t, "the leader warns", func() bool { return tn.lines.has("the token counter is ahead") })
			tn.kill()
			tn.wipe()
		}
	})
}

package storage

import (
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/tokenfloor"
)

// refound returns the first state of a recovered cluster. The gap that Table.Refound leaves in the tokens is fixed, so
// while the counter is ahead of the clock, a second recovery would issue the tokens of the first.
func refound(old *fsm.Table, lastWrite time.Time) (*fsm.Table, error) {
	table := old.Refound()
	floor := tokenfloor.After(old.LastToken(), lastWrite, time.Now())
	if floor <= table.LastToken() {
		return table, nil
	}

	// Only a Takeover raises the counter. This one has no cluster ID, which the first leader chooses.
	takeover := old.Leader()
	takeover.TokenFloor = floor
	takeover.ClusterID = [16]byte{}
	entry, err := fsm.AppendEntry(nil, &fsm.Entry{Ops: []fsm.Op{{Kind: fsm.KindTakeover, Takeover: &takeover}}})
	if err != nil {
		return nil, err
	}
	return table, table.Apply(table.AppliedIndex(), entry).Err
}

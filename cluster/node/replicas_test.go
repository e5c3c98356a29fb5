package node

import (
	"slices"
	"testing"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/internal/monitor/replicacheck"
)

// A nonvoter gets the leader's table when it joins, and cannot stand in for a voter that stops.
func TestOnlyVotersOutvote(t *testing.T) {
	members := []cluster.Member{{NodeID: "n1", Voter: true}, {NodeID: "n2", Voter: true}, {NodeID: "n3"}}
	round := newRound(cluster.Status{NodeID: "n1", Members: members}, "v1", nil)
	if len(round.Peers) != 2 || !slices.Equal(round.Voters, []replicacheck.Member{{Node: "n2"}}) {
		t.Errorf("%+v", round)
	}
}

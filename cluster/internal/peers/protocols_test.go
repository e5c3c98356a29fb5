package peers

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
)

func TestProtocolReportsAreBounded(t *testing.T) {
	t.Parallel()
	const member = "n2.0000000000000001"
	members := func() []raft.Server { return []raft.Server{{ID: member}} }
	p := NewProtocols("n1.0000000000000001", Report{}, seeded.NewTable(), members)

	p.Record(member, ProtocolExtended)
	for i := range 3 * maxProtocolReports {
		p.Record(serverid.Name{Node: "other", Incarnation: uint64(i + 1)}.ID(), 0)
	}
	if got := p.reported; len(got) > maxProtocolReports || got[member].Version != ProtocolExtended {
		t.Errorf("%d reports, and %d for the member", len(got), got[member].Version)
	}
}

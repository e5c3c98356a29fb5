package peers

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

func TestHTTPAddrsAreBounded(t *testing.T) {
	t.Parallel()
	const member, addr = "n2.0000000000000001", "n2:7423"
	members := func() []raft.Server { return []raft.Server{{ID: member}} }
	addrs := NewHTTPAddrs("n1.0000000000000001", "", members)

	addrs.Record(member, addr)
	for i := range 3 * maxHTTPAddrs {
		addrs.Record(serverid.Name{Node: "other", Incarnation: uint64(i + 1)}.ID(), "other:7423")
	}
	if len(addrs.advertised) > maxHTTPAddrs || addrs.Of(member) != addr {
		t.Errorf("%d addresses, and %q for the member", len(addrs.advertised), addrs.Of(member))
	}
}

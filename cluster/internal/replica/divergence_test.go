package replica

import (
	"testing"

	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

func TestContradicts(t *testing.T) {
	t.Parallel()
	at := func(cluster string, index uint64, server string) *transport.AppliedConfiguration {
		return &transport.AppliedConfiguration{Cluster: cluster, Index: index, Servers: []transport.ServerInfo{{ID: server}}}
	}
	own, applied := at("c", 10, "a"), uint64(20)
	for name, c := range map[string]struct {
		peer        *transport.AppliedConfiguration
		leads, want bool
	}{
		"peer states none":           {nil, true, false},
		"same":                       {at("c", 10, "a"), true, false},
		"only the index differs":     {at("c", 15, "a"), true, false},
		"peer lags":                  {at("c", 5, "b"), true, false},
		"this node lags":             {at("c", 21, "b"), true, false},
		"another cluster":            {at("d", 15, "b"), true, false},
		"this node skipped a change": {at("c", 20, "b"), false, true},
		"the leader disagrees":       {at("c", 10, "b"), true, true},
		"another follower disagrees": {at("c", 10, "b"), false, false},
	} {
		if got := contradicts(c.peer, own, applied, c.leads); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

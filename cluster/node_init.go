package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// Init permits the bootstrap that Config.AwaitInit holds back, for as long as the call lasts. It returns the leader's ID
// once there is one, or "" if a cluster had formed before and has a leader. If ctx ends first, the error says what is missing.
func (n *Node) Init(ctx context.Context) (leader string, err error) {
	if n.replica.Raft() == nil {
		return "", errors.New("the node is not running")
	}
	if n.Status().LeaderClientAddr != "" { // unlike its name, known only once a quorum has stored its takeover
		return "", nil
	}

	probes := n.discovery.probeAll(ctx)
	if slices.ContainsFunc(probes, probeResult.isFromLeader) {
		return "", nil
	}
	if elected := n.Status().LeaderID; elected != "" {
		return "", fmt.Errorf("the cluster has formed already, but its leader %s is still taking over", elected)
	}
	if !n.joiner.isFresh() || anyPeerHasState(probes) {
		return "", fmt.Errorf("the cluster has formed already, but %s knows no leader: it is waiting for %s",
			n.cfg.NodeID, cmp.Or(n.Status().Waiting, "an election"))
	}
	if why := n.joiner.whyJoinOnly(); why != "" {
		return "", fmt.Errorf("%w: the node waits for %s", ErrRefused, why)
	}

	n.joiner.openInits.Add(1)
	defer n.joiner.openInits.Add(-1)
	for {
		// The cluster ID is committed with the first leader's first entries, so that leader has a quorum.
		s := n.Status()
		if s.LeaderID != "" && s.ClusterID != "" {
			return s.LeaderID, nil
		}
		if !sleep.For(ctx, joinPollInterval/4) {
			return "", fmt.Errorf("no cluster has formed: %s is waiting for %s", n.cfg.NodeID, cmp.Or(s.Waiting, "a leader"))
		}
	}
}

// LacksOnlyInit reports whether all initial members are running and empty, and this node waits for Init.
func (n *Node) LacksOnlyInit() bool { return n.joiner.lacksOnlyInit() }

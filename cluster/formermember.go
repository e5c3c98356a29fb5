package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// formerMemberTimeout allows for one lost SYN.
const formerMemberTimeout = 2 * time.Second

// FormerMember is what answers at the address of a stopped node's fellow member.
type FormerMember struct {
	Peer
	Problem string // why it did not answer; empty if it did
	Cluster string // the cluster that it belongs to, in words; empty if it has no data
	Leader  string // the node that it follows, or itself; empty if it has no leader
}

// AskFormerMembers asks the other members in a stopped node's last configuration whether they have a leader. It changes
// nothing on them, and takes at most two seconds. peerTLS is nil if the peer ports have no TLS.
func AskFormerMembers(ctx context.Context, dataDir string, peerTLS *secure.Port) ([]FormerMember, error) {
	dir, err := OpenStopped(dataDir)
	if err != nil {
		return nil, err
	}
	defer dir.Close()

	addrs, err := dir.MemberAddrs()
	if err != nil {
		return nil, err
	}
	var members []peers.Peer
	for _, addr := range addrs {
		_, peer, err := peers.FromServer(raft.Server{Address: addr})
		if err != nil {
			return nil, fmt.Errorf("read the members in %s: %w", dataDir, err)
		}
		if peer.ID != dir.NodeID {
			members = append(members, peer)
		}
	}

	dialer := tcp.NewDialer(dnsFallbackDelay)
	defer dialer.CancelLookups()
	stream := transport.NewStream(transport.Config{
		ClusterName: dir.ClusterName, ClusterID: func() serverid.ClusterID { return serverid.ClusterID{} },
		Dialer: dialer, TLS: peerTLS, MaxConns: len(members), Logger: slog.New(slog.DiscardHandler),
	})

	return peers.Concurrently(ctx, formerMemberTimeout, members, func(ctx context.Context, peer peers.Peer) FormerMember {
		answer, err := stream.Inquire(ctx, peer.ID, peer.Addr)
		switch {
		case err != nil:
			return FormerMember{Peer: Peer(peer), Problem: peers.ShortErr(err)}
		case !answer.Cluster.Known() && !answer.Recovered: // it has no data
			return FormerMember{Peer: Peer(peer)}
		}
		return FormerMember{Peer: Peer(peer), Cluster: describeCluster(&answer), Leader: serverid.NodeOf(raft.ServerID(answer.LeaderID))}
	}), nil
}

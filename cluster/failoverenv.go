package cluster

import (
	"slices"

	"github.com/holdfast-lock/holdfast/cluster/internal/failover"
	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/replica"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// newFailoverEnv gives the rules for leader changes what they need of a node.
func newFailoverEnv(n *Node) *failover.Env {
	place := slices.IndexFunc(n.cfg.Peers, func(p Peer) bool { return p.ID == n.cfg.NodeID })
	return &failover.Env{
		Config: failover.Config{
			Self:             n.id.Self,
			Place:            max(place, 0),
			MaxLag:           InFlight,
			HeartbeatTimeout: n.cfg.HeartbeatTimeout,
			ElectionTimeout:  n.cfg.ElectionTimeout,
			PeerTimeout:      n.cfg.PeerTimeout,
			LeaderHandover:   n.cfg.LeaderHandover,
		},
		Log:          n.log,
		Raft:         failoverRaft{&n.replica},
		Transport:    n.transport,
		Stream:       n.stream,
		Peers:        n.monitor,
		Prober:       failoverProber{n.prober, peerHandler{n}},
		Appends:      n.replica.Appends(),
		LatestFsync:  n.store.LatestFsync,
		LastTakeover: func() string { return n.table.Leader().NodeID },
		TimeoutNow:   n.sendTimeoutNow,
		NoticeLoss:   n.lead.noticeLoss,
		NewEpoch:     n.lead.requestNewTerm,
		Spawn:        n.spawn,
	}
}

// failoverRaft implements failover.Raft.
type failoverRaft struct{ *replica.Replica }

func (r failoverRaft) Instance() failover.Instance {
	if instance := r.Raft(); instance != nil {
		return instance
	}
	return nil // a nil pointer would not be a nil interface
}

// failoverProber implements failover.Prober.
type failoverProber struct {
	*peers.Prober
	handler peerHandler
}

func (p failoverProber) Answer() transport.ProbeResponse { return p.handler.Probe() }

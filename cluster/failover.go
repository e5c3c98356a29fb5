package cluster

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/failover"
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
		Prober:       n.probes,
		Appends:      &n.appends,
		LatestFsync:  n.store.LatestFsync,
		LastTakeover: func() string { return n.table.Leader().NodeID },
		TimeoutNow:   n.sendTimeoutNow,
		NoticeLoss:   n.lead.noticeLoss,
		NewEpoch:     n.lead.requestNewTerm,
		Spawn:        n.spawn,
	}
}

// failoverRaft implements failover.Raft. Node embeds replica, so exported methods on that would become public API.
type failoverRaft struct{ *replica }

func (r failoverRaft) Term() uint64                                { return r.term() }
func (r failoverRaft) Deposed(term uint64) bool                    { return r.deposed(term) }
func (r failoverRaft) Leader() (raft.ServerAddress, raft.ServerID) { return r.leader() }
func (r failoverRaft) VotesUnder(leader raft.ServerID) bool        { return r.votesUnder(leader) }
func (r failoverRaft) Servers() []raft.Server                      { return r.servers() }
func (r failoverRaft) Voters() int                                 { return r.voters() }
func (r failoverRaft) LastIndex() uint64                           { return r.lastIndex() }
func (r failoverRaft) CommitIndex() uint64                         { return r.commitIndex() }

func (r failoverRaft) Instance() failover.Instance {
	if instance := r.raft.Load(); instance != nil {
		return instance
	}
	return nil // a nil pointer would not be a nil interface
}

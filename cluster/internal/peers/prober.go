package peers

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/failover"
	"github.com/holdfast-lock/holdfast/cluster/internal/origin"
	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/cluster/internal/replica"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// ProbeTimeout bounds one probe: connect, handshake, answer.
const ProbeTimeout = time.Second

// Prober asks other nodes for their state. It draws no conclusions about other clusters, configurations or addresses.
type Prober struct {
	replica *replica.Replica
	stream  *transport.Stream
	origin  *OriginRecord
	members *EverMembers
	onState func(raft.ServerID, *quorum.State)
}

// NewProber returns a Prober that passes the state in each answer to onState.
func NewProber(rp *replica.Replica, stream *transport.Stream, record *OriginRecord, members *EverMembers, onState func(raft.ServerID, *quorum.State)) *Prober {
	return &Prober{replica: rp, stream: stream, origin: record, members: members, onState: onState}
}

// Result is the outcome of one probe.
type Result struct {
	Peer Peer
	Resp transport.ProbeResponse
	Err  error
}

// One probes a peer, and records its state and what it knows of this cluster's origin and former members.
func (pr *Prober) One(ctx context.Context, p Peer) Result {
	resp, err := pr.stream.Probe(ctx, p.ID, p.Addr)
	if err != nil {
		return Result{Peer: p, Resp: resp, Err: err}
	}

	pr.onState(resp.Server.ID(), resp.State)
	sameCluster := resp.Cluster.Known() && resp.Cluster == pr.replica.ClusterID()
	if sameCluster {
		pr.origin.Merge(resp.Origin)
		pr.members.Merge(resp.EverMembers...)
	}
	return Result{Peer: p, Resp: resp}
}

// Each probes the given peers concurrently, and returns the results in their order.
func (pr *Prober) Each(ctx context.Context, peers []Peer) []Result {
	return Concurrently(ctx, ProbeTimeout, peers, pr.One)
}

// Leader probes the leader, if that is another node.
func (pr *Prober) Leader(ctx context.Context) {
	addr, id := pr.replica.Leader()
	_, p, err := FromServer(raft.Server{Address: addr})
	if err == nil && id != pr.replica.Self() {
		pr.Each(ctx, []Peer{p})
	}
}

// OtherVoters probes the other voters that include selects and returns those that answer.
func (pr *Prober) OtherVoters(ctx context.Context, include func(raft.ServerID) bool) (found []failover.Voter) {
	var ask []Peer
	servers := map[string]raft.Server{}
	for _, s := range pr.replica.Servers() {
		if s.Suffrage != raft.Voter || s.ID == pr.replica.Self() || !include(s.ID) {
			continue
		}
		if _, p, err := FromServer(s); err == nil {
			ask = append(ask, p)
			servers[p.ID] = s
		}
	}

	for _, p := range pr.Each(ctx, ask) {
		if s := servers[p.Peer.ID]; p.Err == nil && p.Resp.Server.ID() == s.ID {
			found = append(found, failover.Voter{Server: s, Answer: p.Resp})
		}
	}
	return found
}

// Origins returns what the other voters that answer know of the cluster's origin.
func (pr *Prober) Origins(ctx context.Context) (known []origin.Origin) {
	for _, voter := range pr.OtherVoters(ctx, func(raft.ServerID) bool { return true }) {
		known = append(known, voter.Answer.Origin)
	}
	return known
}

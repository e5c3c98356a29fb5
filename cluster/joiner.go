package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/failover"
	"github.com/holdfast-lock/holdfast/cluster/internal/origin"
	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/internal/datadir"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

const (
	joinPollInterval   = 200 * time.Millisecond // between checks while the node is not a voter
	memberPollInterval = time.Second            // between checks on a voter
	waitLogInterval    = 10 * time.Second       // between "waiting" log lines
	leaderlessAfter    = 5 * time.Second        // without a leader for this long, a member reports why
	probeInterval      = 10 * time.Second       // between peer probes while there is a leader
)

// joiner makes a node a voter of its cluster. Its methods that return a string describe what the node is waiting for,
// in words that complete "waiting for", or return "" if it waits for nothing.
type joiner struct {
	n *Node

	waiting atomic.Pointer[string] // what the node is waiting for; nil if nothing
	removed atomic.Bool            // the leader reports that an operator removed this node

	openInits   atomic.Int32 // calls of Node.Init on this node
	peerHasInit atomic.Bool  // a peer had one in the latest round of probes

	// missingPeers is the result of findMissingPeers for the latest round of probes, or nil before the first.
	missingPeers atomic.Pointer[string]
}

// maintainMembership runs until ctx ends. Until the node is a voter, it bootstraps the cluster with its
// peers or asks an existing cluster to add it. After that it only monitors, and reports the cause when
// there is no leader.
func (j *joiner) maintainMembership(ctx context.Context) {
	n := j.n
	var lastLogged, lastProbed time.Time
	leaderSeen := time.Now()

	for {
		pause := joinPollInterval
		waitingFor := ""
		own, isMember := n.replica.OwnServer()
		switch {
		case n.replica.HasFailed():
			return
		case n.others.isSuperseded():
			pause = memberPollInterval
			n.discovery.probeAll(ctx) // they may show that the node can resume
		case !isMember || own.Suffrage != raft.Voter:
			waitingFor = j.bootstrapOrJoin(ctx, isMember)
		default:
			caughtUp := n.readiness.checkCaughtUp(n.replica.Raft()) == nil
			if caughtUp {
				pause = memberPollInterval
			}

			if _, leader := n.replica.Leader(); leader != "" {
				leaderSeen = time.Now()
				j.removed.Store(false)
				waitingFor = j.correctOwnAddress(ctx, own)

				// A follower talks only to the leader, but must find the others if it fails.
				if time.Since(lastProbed) > probeInterval || j.needsFrequentProbes() {
					n.discovery.probeAll(ctx)
					lastProbed = time.Now()
				}
				if caughtUp {
					n.discovery.reportedServers.Clear() // the log is now current, and authoritative for membership
				}
			} else {
				probes := n.discovery.probeAll(ctx) // the leader may be a node that this one does not know yet
				leaderlessForLong := time.Since(leaderSeen) > leaderlessAfter
				// Followers may be out of date, so their word counts only once the lack of a leader has persisted.
				waitingFor = j.rejoinIfExcluded(ctx, probes, leaderlessForLong)
				if waitingFor == "" && leaderlessForLong {
					waitingFor = j.diagnoseNoLeader(probes)
				}
			}
		}
		if ctx.Err() != nil {
			return
		}

		j.setWaiting(waitingFor)
		if waitingFor == "" {
			lastLogged = time.Time{}
		} else if time.Since(lastLogged) >= waitLogInterval {
			lastLogged = time.Now()
			n.log.Info("waiting", "for", waitingFor)
		}

		if !sleep.For(ctx, pause) {
			return
		}
	}
}

// needsFrequentProbes reports whether a member that has a leader should probe at every check. It does while a voter is
// silent, because that voter may return as part of another cluster, and while a peer belongs to another cluster, so that
// the status soon shows the operator's repair.
func (j *joiner) needsFrequentProbes() bool {
	n := j.n
	voterIsSilent := slices.ContainsFunc(n.monitor.Links(), func(l failover.Link) bool { return !l.Works() })
	return voterIsSilent || len(n.others.foreignPeers()) > 0
}

func (j *joiner) setWaiting(why string) {
	if why == "" {
		j.waiting.Store(nil)
		return
	}
	j.waiting.Store(&why)
}

// bootstrapOrJoin makes one attempt to become a voter and returns what the node is waiting for. isMember is
// true if this server is already in its own configuration, as a non-voter.
func (j *joiner) bootstrapOrJoin(ctx context.Context, isMember bool) string {
	n := j.n
	probes := n.discovery.probeAll(ctx)
	if ctx.Err() != nil {
		return ""
	}

	// A fresh node joins if any peer has state, and otherwise waits for the bootstrap. See "Bootstrap" in doc.go.
	if !isMember && j.isFresh() {
		j.peerHasInit.Store(slices.ContainsFunc(probes, func(p probeResult) bool { return p.Err == nil && p.Resp.Init }))
		j.missingPeers.Store(new(strings.Join(j.findMissingPeers(probes), "; ")))
		allFresh, missing := j.canBootstrap(probes)
		bootstrapper := n.cfg.initialMembers()[0]
		blocker := j.bootstrapBlocker()
		clusterExists := anyPeerHasState(probes)

		if (j.whyJoinOnly() != "" || j.awaitsInit()) && !clusterExists {
			return blocker
		}
		if allFresh && bootstrapper == n.cfg.NodeID {
			if blocker != "" {
				return blocker
			}
			return j.bootstrap(probes)
		}
		if allFresh {
			return "node " + bootstrapper + " to bootstrap the cluster"
		}
		if !clusterExists {
			return missing
		}
	}

	return j.joinOnce(ctx, probes)
}

// isFresh reports whether this node has never been part of a cluster.
func (j *joiner) isFresh() bool {
	n := j.n
	r := n.replica.Raft()
	return r != nil && !n.replica.HadState() && !n.id.ClusterID().Known() && r.LastIndex() == 0 && r.CurrentTerm() == 0
}

// bootstrapBlocker returns why this node must not take part in a bootstrap that the peer lists would
// allow, or "". A cluster may have outgrown those lists, and nodes that lost their disks would then
// bootstrap a second cluster beside it. Members keep calling a missing member, so each fresh node first
// listens for such a call.
func (j *joiner) bootstrapBlocker() string {
	n := j.n
	if by := n.stream.Claim(); by != nil {
		return fmt.Sprintf("an operator: %s, of the existing cluster %s, lists this node as a member, so it must not bootstrap another: list the members in --peers, or 'holdfast member replace %s %s'; if that cluster is gone for good, restart %s",
			by.By, by.Cluster, n.cfg.NodeID, n.addr, n.cfg.NodeID)
	}

	if why := j.whyJoinOnly(); why != "" {
		return why
	}
	if j.awaitsInit() {
		// An init cannot succeed while peers are missing. It may be open on one of them, and quotes this text if it fails.
		if missing := j.missingPeers.Load(); missing != nil && *missing != "" {
			return *missing
		}
		return `an operator: nodes that have had data need their volumes, and no init, so mount them and restart; ` +
			`if the data is lost, see "Lost quorum" in the manual; only for a new cluster, run "holdfast init" once`
	}

	if delay := j.bootstrapDelay(); time.Since(n.started) < delay {
		return fmt.Sprintf("calls from an existing cluster, until %v after startup", delay)
	}
	return ""
}

// awaitsInit reports whether this node needs an operator's permission for a bootstrap, and lacks it.
func (j *joiner) awaitsInit() bool {
	return j.n.cfg.AwaitInit && j.openInits.Load() == 0 && !j.peerHasInit.Load()
}

// lacksOnlyInit reports whether this node has found all initial members running and empty, and waits for an init.
func (j *joiner) lacksOnlyInit() bool {
	missing := j.missingPeers.Load()
	foundAllPeers := missing != nil && *missing == ""
	return foundAllPeers && j.awaitsInit() && j.isFresh() && j.n.stream.Claim() == nil
}

// whyJoinOnly returns why this node may join a cluster but not form one, whatever its peers say, or "".
func (j *joiner) whyJoinOnly() string {
	n := j.n

	// A recovery leaves the nodes' data in a subdirectory, so the old settings point to an empty directory above it.
	if nested := datadir.Nested(n.cfg.DataDir); len(nested) > 0 {
		return fmt.Sprintf(`an operator: %s is empty but contains the data directory %s, so it must not form a new cluster: `+
			`set --data-dir to the directory that is in use and restart %[1]s; if none is, rename each to aside.NAME`,
			n.cfg.NodeID, strings.Join(nested, " and "))
	}

	if n.cfg.JoinOnly {
		return fmt.Sprintf(`an existing cluster, because --join-only keeps %s from forming a new one: `+
			`if the nodes should have data, mount it and restart them; if it is lost, see "Lost quorum" in the manual; `+
			`for the first start of a cluster, remove --join-only, restart, and run "holdfast init"`, n.cfg.NodeID)
	}
	return ""
}

// bootstrapDelay is how long members may take to call a node that has come back. If it was their leader
// they must first detect its loss, which takes up to two heartbeat timeouts (see failover.ElectionTimer).
func (j *joiner) bootstrapDelay() time.Duration {
	n := j.n
	delay := 2 * n.cfg.HeartbeatTimeout
	if len(n.cfg.Peers) == 1 { // with no peer to probe, only such a call can reveal an existing cluster
		delay *= 2
	}

	// A call to a machine that was powered off hangs for the peer timeout before the next attempt. That cannot happen
	// on loopback.
	addr, err := netip.ParseAddrPort(n.addr)
	onLoopback := err == nil && addr.Addr().IsLoopback()
	if !onLoopback {
		delay += n.cfg.PeerTimeout
	}
	return delay
}

// canBootstrap reports whether no peer is missing, and none has a reason of its own to block a bootstrap. Otherwise it
// returns what is missing.
func (j *joiner) canBootstrap(probes []probeResult) (bool, string) {
	missing := j.findMissingPeers(probes)
	for _, p := range probes {
		if p.Err == nil && p.Resp.Claimed != "" {
			missing = append(missing, p.Peer.ID+" (it is waiting for "+p.Resp.Claimed+")")
		}
	}
	return len(missing) == 0, strings.Join(missing, "; ")
}

// findMissingPeers describes the initial members that have not answered, and the peers that have state or other initial
// members. An unreachable initial member may hold the cluster's state, so a majority is not enough. The result goes into
// this node's answer to probes, so it must not quote what the peers wait for: those texts would grow with each round.
func (j *joiner) findMissingPeers(probes []probeResult) (missing []string) {
	initial := j.n.cfg.initialMembers()
	for _, p := range probes {
		switch {
		case p.Err != nil && !slices.Contains(initial, p.Peer.ID): // not an initial member, so it need not exist
		case p.Err != nil:
			missing = append(missing, fmt.Sprintf("%s at %s (%v)", p.Peer.ID, p.Peer.Addr, peers.ShortErr(p.Err)))
		case !slices.Equal(p.Resp.Founders, initial):
			missing = append(missing, fmt.Sprintf("%s to have the same peer list (its initial members are %s, this node's are %s)", p.Peer.ID, strings.Join(p.Resp.Founders, ","), strings.Join(initial, ",")))
		case !p.Resp.Fresh:
			missing = append(missing, p.Peer.ID+" (it has state from an earlier cluster)")
		}
	}
	return missing
}

// anyPeerHasState reports whether a peer has answered that it is, or has been, part of a cluster.
func anyPeerHasState(probes []probeResult) bool {
	return slices.ContainsFunc(probes, func(p probeResult) bool { return p.Err == nil && !p.Resp.Fresh })
}

// bootstrap creates the cluster from exactly the incarnations that answered.
func (j *joiner) bootstrap(probes []probeResult) string {
	n := j.n
	servers := []raft.Server{{Suffrage: raft.Voter, ID: n.id.Self.ID(), Address: n.id.Self.At(n.addr)}}
	for _, p := range probes {
		if slices.Contains(n.cfg.initialMembers(), p.Peer.ID) {
			servers = append(servers, raft.Server{Suffrage: raft.Voter, ID: p.Resp.Server.ID(), Address: p.Resp.Server.At(p.Peer.Addr)})
		}
	}

	n.log.Info("all initial members are fresh; bootstrapping the cluster", "servers", len(servers))
	r := n.replica.Raft()
	if err := n.replica.Wait(n.ctx, r.BootstrapCluster(raft.Configuration{Servers: servers})); err == nil {
		n.origin.Merge(origin.Empty())
		n.elections.CheckHeartbeatNow() // there is no leader yet, and only this node can be elected
	} else if !errors.Is(err, context.Canceled) {
		return fmt.Sprintf("another attempt to bootstrap the cluster (%v)", err)
	}
	return ""
}

// rejoinIfExcluded checks whether the peers have a leader whose configuration lacks this member or its
// current address, and if so sends a join request. It returns what the node is waiting for. A follower's
// configuration may be stale, so it counts only if trustFollowers is set.
func (j *joiner) rejoinIfExcluded(ctx context.Context, probes []probeResult, trustFollowers bool) string {
	n := j.n
	if i := slices.IndexFunc(probes, probeResult.isFromLeader); i > 0 {
		probes = slices.Concat(probes[i:i+1], probes) // the leader first
	}

	for _, p := range probes {
		knowsLeader := p.Err == nil && p.Resp.LeaderID != ""
		trusted := p.isFromLeader() || trustFollowers
		if !knowsLeader || !trusted {
			continue
		}

		addr, successor := findServer(p.Resp.Servers, n.id.Self)
		switch {
		case addr == "" && successor != "":
			return fmt.Sprintf("an operator: the cluster has replaced this server, %s, by %s, so %s is outdated: %s",
				n.id.Self, successor, n.cfg.DataDir, storage.Remedy)
		case addr != string(n.transport.LocalAddr()): // removed while unreachable, or moved to another address
			return j.joinOnce(ctx, []probeResult{p})
		case p.isFromLeader(): // the leader lists this server, so no follower's opinion matters
			return ""
		}
	}
	return ""
}

// diagnoseNoLeader explains why a member has no leader.
func (j *joiner) diagnoseNoLeader(probes []probeResult) string {
	why := explainNoLeader(j.n.id.Self, peerHandler{j.n}.Probe().Servers, probes)
	for _, dir := range datadir.Nested(j.n.cfg.DataDir) {
		why += fmt.Sprintf("; if %s is from a recovery that is still in use, set --data-dir to it", dir)
	}
	return why
}

// findServer returns the address of name in a configuration or, if it is absent, the ID of another
// incarnation of the same node. Both are empty if there is neither.
func findServer(servers []transport.ServerInfo, name serverid.Name) (addr, other string) {
	for _, s := range servers {
		got, err := serverid.ParseID(raft.ServerID(s.ID))
		switch {
		case err != nil:
		case got == name:
			return s.Addr, ""
		case got.Node == name.Node:
			other = s.ID
		}
	}
	return "", other
}

// joinOnce sends one join request to the leader that the probes report, and returns what this node is
// waiting for.
func (j *joiner) joinOnce(ctx context.Context, probes []probeResult) string {
	n := j.n

	// Peers may know different leaders. Only the one of the newest term can still lead.
	var leader raft.ServerAddress
	var newestTerm uint64
	for _, p := range probes {
		if p.Err == nil && p.Resp.LeaderAddr != "" && p.Resp.Term >= newestTerm {
			leader = raft.ServerAddress(p.Resp.LeaderAddr)
			newestTerm = p.Resp.Term
		}
	}
	if leader == "" {
		return explainNoLeader(n.id.Self, reportedMembers(probes), probes)
	}

	name, hostport, err := serverid.ParseAddress(leader)
	if err != nil {
		return fmt.Sprintf("a leader with a valid address (%v)", err)
	}
	if name == n.id.Self {
		if n.replica.Raft().State() != raft.Leader {
			return "an operator: another process is leading the cluster with a copy of this node's data directory: stop one of the two"
		}
		return "" // this node was just elected; its own configuration will show that
	}

	ctx, cancel := context.WithTimeout(ctx, n.cfg.JoinTimeout)
	defer cancel()
	req := transport.JoinRequest{Addr: n.addr, Applied: n.replica.Raft().AppliedIndex(), Member: n.id.WasMember()}
	resp, err := n.stream.Join(ctx, name, hostport, req)
	if err != nil {
		return fmt.Sprintf("the leader %s to answer (%v)", name.Node, peers.ShortErr(err))
	}

	j.removed.Store(resp.State == transport.JoinRemoved)
	switch resp.State {
	case transport.JoinRemoved: // the command fails on this node, because the leader accepts forwarded changes only from members
		return fmt.Sprintf("an operator: this node was removed from the cluster: stop it, or add it again with 'holdfast member add %s' on a member, such as %s",
			n.cfg.NodeID, name.Node)
	case transport.JoinVoter:
		return "the leader's log, to become a voting member"
	case transport.JoinNonvoter:
		return "this node to catch up with the leader's log"
	case transport.JoinMoved:
		return "the new leader to be known"
	default:
		return fmt.Sprintf("the leader %s to add this node: %s", name.Node, resp.Reason)
	}
}

// correctOwnAddress updates this node's address in the configuration if the node has moved. It returns
// what the node is waiting for.
func (j *joiner) correctOwnAddress(ctx context.Context, own raft.Server) string {
	n := j.n
	m := n.membership.Load()
	if own.Address == n.id.Self.At(n.addr) {
		return ""
	}

	if m == nil { // not leading
		// The current leader has found this node at its new address, but the next one may not. Ask the leader to
		// commit that address.
		const trustFollowers = true
		return j.rejoinIfExcluded(ctx, n.discovery.probeAll(ctx), trustFollowers)
	}

	// This node leads, so it makes the change itself.
	err := m.MoveSelf(ctx, own, n.addr, n.runID)
	if err != nil {
		return fmt.Sprintf("this node's new address to be committed (%v)", err)
	}
	return ""
}

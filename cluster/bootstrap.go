package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/failover"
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

// joiner makes a node a voter of its cluster, and knows what it is waiting for.
type joiner struct {
	n *Node

	waiting         atomic.Pointer[string] // nil if nothing
	removed         atomic.Bool            // the leader reports that an operator removed this node
	reportedServers sync.Map               // node ID -> []transport.ServerInfo: the configuration that each listed peer last reported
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
		why := ""
		switch own, ok := n.ownServer(); {
		case n.hasFailed():
			return
		case n.others.isSuperseded():
			pause = memberPollInterval
			n.probes.all(ctx) // they may show that the node can resume
		case !ok || own.Suffrage != raft.Voter:
			why = j.bootstrapOrJoin(ctx, ok)
		default:
			pause = memberPollInterval
			if r := n.raft.Load(); n.readiness.checkCaughtUp(r) != nil {
				pause = joinPollInterval
			}
			if _, id := n.leader(); id != "" {
				leaderSeen = time.Now()
				j.removed.Store(false)
				why = j.correctOwnAddress(ctx, own)
				// A follower talks only to the leader, but must find the others if it fails.
				if time.Since(lastProbed) > probeInterval || j.awaitsNews() {
					n.probes.all(ctx)
					lastProbed = time.Now()
				}
				if pause == memberPollInterval {
					j.reportedServers.Clear() // the log is now current, and authoritative for membership
				}
			} else {
				res := n.probes.all(ctx) // the leader may be a node that this one does not know yet
				long := time.Since(leaderSeen) > leaderlessAfter
				why = j.rejoinIfExcluded(ctx, res, long)
				if why == "" && long {
					why = j.diagnoseNoLeader(res)
				}
			}
		}
		if ctx.Err() != nil {
			return
		}
		j.setWaiting(why)
		if why == "" {
			lastLogged = time.Time{}
		} else if time.Since(lastLogged) >= waitLogInterval {
			lastLogged = time.Now()
			n.log.Info("waiting", "for", why)
		}
		if !sleep.For(ctx, pause) {
			return
		}
	}
}

// awaitsNews reports whether a member that has a leader should probe at every check. A voter that has stopped answering
// may return as another cluster, and the status must follow what the operator does about that.
func (j *joiner) awaitsNews() bool {
	n := j.n
	voterIsSilent := slices.ContainsFunc(n.monitor.Links(), func(l failover.Link) bool { return !l.Works() })
	return n.protocols.awaitsReport() || voterIsSilent || len(n.others.seen()) > 0
}

func (j *joiner) setWaiting(why string) {
	if why == "" {
		j.waiting.Store(nil)
		return
	}
	j.waiting.Store(&why)
}

// bootstrapOrJoin makes one attempt to become a voter and returns what the node is waiting for. known is
// true if this server is already in its own configuration, as a non-voter.
func (j *joiner) bootstrapOrJoin(ctx context.Context, known bool) string {
	n := j.n
	res := n.probes.all(ctx)
	if ctx.Err() != nil {
		return ""
	}
	if !known && j.isFresh() {
		allFresh, why := j.canBootstrap(res)
		first := n.cfg.initialMembers()[0]
		blocker := j.bootstrapBlocker()
		if n.cfg.JoinOnly && !anyState(res) {
			return blocker
		}
		if allFresh && first == n.cfg.NodeID {
			if blocker != "" {
				return blocker
			}
			return j.bootstrap(res)
		}
		if allFresh {
			return "node " + first + " to bootstrap the cluster"
		}
		if !anyState(res) {
			return why
		}
	}
	return j.joinOnce(ctx, res)
}

// isFresh reports whether this node has never been part of a cluster.
func (j *joiner) isFresh() bool {
	n := j.n
	r := n.raft.Load()
	return r != nil && !n.hadState && !n.id.ClusterID().Known() && r.LastIndex() == 0 && r.CurrentTerm() == 0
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
	if n.cfg.JoinOnly {
		return fmt.Sprintf(`an existing cluster, because --join-only keeps %s from forming a new one: `+
			`if the nodes should have data, mount it and restart them; if it is lost, see "Lost quorum" in the manual; `+
			`for the first start of a cluster, unset --join-only`, n.cfg.NodeID)
	}
	if delay := j.bootstrapDelay(); time.Since(n.started) < delay {
		return fmt.Sprintf("calls from an existing cluster, until %v after startup", delay)
	}
	return ""
}

// bootstrapDelay is how long members may take to call a node that has come back. If it was their leader
// they must first detect its loss, which takes up to two heartbeat timeouts (see staggeredTimeout). A call
// to a machine that was powered off hangs for the peer timeout before the next attempt, which cannot
// happen on loopback.
func (j *joiner) bootstrapDelay() time.Duration {
	n := j.n
	delay := 2 * n.cfg.HeartbeatTimeout
	if len(n.cfg.Peers) == 1 { // there is no peer to probe
		delay *= 2
	}
	if at, err := netip.ParseAddrPort(n.addr); err != nil || !at.Addr().IsLoopback() {
		delay += n.cfg.PeerTimeout
	}
	return delay
}

// canBootstrap reports whether every initial member answered that it is fresh and has the same initial
// members, and no other peer has state. Otherwise it returns what is missing. An unreachable initial
// member may hold the cluster's state, so a majority is not enough.
func (j *joiner) canBootstrap(res []probeResult) (bool, string) {
	var missing []string
	own := j.n.cfg.initialMembers()
	for _, p := range res {
		switch {
		case p.err != nil && !slices.Contains(own, p.peer.ID): // not an initial member, so it need not exist
		case p.err != nil:
			missing = append(missing, fmt.Sprintf("%s at %s (%v)", p.peer.ID, p.peer.Addr, shortErr(p.err)))
		case !slices.Equal(p.resp.Founders, own):
			missing = append(missing, fmt.Sprintf("%s to have the same peer list (its initial members are %s, this node's are %s)", p.peer.ID, strings.Join(p.resp.Founders, ","), strings.Join(own, ",")))
		case !p.resp.Fresh:
			missing = append(missing, p.peer.ID+" (it has state from an earlier cluster)")
		case p.resp.Claimed != "":
			missing = append(missing, p.peer.ID+" (it is waiting for "+p.resp.Claimed+")")
		}
	}
	return len(missing) == 0, strings.Join(missing, "; ")
}

func anyState(res []probeResult) bool {
	return slices.ContainsFunc(res, func(p probeResult) bool { return p.err == nil && !p.resp.Fresh })
}

func shortErr(err error) string {
	if errors.Is(err, context.DeadlineExceeded) {
		return "no answer"
	}
	if op := (*net.OpError)(nil); errors.As(err, &op) && op.Op == "dial" {
		if sys := (*os.SyscallError)(nil); errors.As(op.Err, &sys) {
			return sys.Err.Error() // the caller already prints the address
		}
	}
	return err.Error()
}

// bootstrap creates the cluster from exactly the incarnations that answered.
func (j *joiner) bootstrap(res []probeResult) string {
	n := j.n
	servers := []raft.Server{{Suffrage: raft.Voter, ID: n.id.Self.ID(), Address: n.id.Self.At(n.addr)}}
	for _, p := range res {
		if slices.Contains(n.cfg.initialMembers(), p.peer.ID) {
			servers = append(servers, raft.Server{Suffrage: raft.Voter, ID: p.resp.Server.ID(), Address: p.resp.Server.At(p.peer.Addr)})
		}
	}
	n.log.Info("all initial members are fresh; bootstrapping the cluster", "servers", len(servers))
	r := n.raft.Load()
	if err := n.wait(n.ctx, r.BootstrapCluster(raft.Configuration{Servers: servers})); err == nil {
		n.elections.CheckHeartbeatNow() // there is no leader yet, and only this node can be elected
	} else if !errors.Is(err, context.Canceled) {
		return fmt.Sprintf("another attempt to bootstrap the cluster (%v)", err)
	}
	return ""
}

// rejoinIfExcluded checks whether the peers have a leader whose configuration lacks this member or its
// current address, and if so sends a join request. It returns what the node is waiting for. A follower's
// configuration may be stale, so it is trusted only if long is set: the condition has persisted.
func (j *joiner) rejoinIfExcluded(ctx context.Context, res []probeResult, long bool) string {
	n := j.n
	if i := slices.IndexFunc(res, func(p probeResult) bool { return p.err == nil && Role(p.resp.Role) == RoleLeader }); i > 0 {
		res = slices.Concat(res[i:i+1], res) // the leader first
	}
	for _, p := range res {
		if p.err != nil || p.resp.LeaderID == "" || (Role(p.resp.Role) != RoleLeader && !long) {
			continue
		}
		addr, other := findServer(p.resp.Servers, n.id.Self)
		switch {
		case addr == "" && other != "":
			return fmt.Sprintf("an operator: the cluster has replaced this server, %s, by %s, so %s is outdated: %s",
				n.id.Self, other, n.cfg.DataDir, storage.Remedy)
		case addr != string(n.transport.LocalAddr()): // removed while unreachable, or moved to another address
			return j.joinOnce(ctx, []probeResult{p})
		case Role(p.resp.Role) == RoleLeader:
			return ""
		}
	}
	return ""
}

// diagnoseNoLeader explains why a member has no leader.
func (j *joiner) diagnoseNoLeader(res []probeResult) string {
	var unreachable []string
	members := j.n.probes.Answer().Servers
	for _, p := range res {
		// Only members can vote, so other peers are not reported.
		if _, id := findServer(members, serverid.Name{Node: p.peer.ID}); p.err != nil && id != "" {
			unreachable = append(unreachable, fmt.Sprintf("%s at %s (%v)", p.peer.ID, p.peer.Addr, shortErr(p.err)))
		}
	}
	why := "a leader to be elected"
	if len(unreachable) > 0 {
		why = "a leader; these nodes are unreachable: " + strings.Join(unreachable, "; ")
	}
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

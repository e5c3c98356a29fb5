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
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

const (
	formingPause = 200 * time.Millisecond // between looks while not a member
	settledPause = time.Second            // between looks of a member
	waitingEvery = 10 * time.Second       // between lines that say what is waited for
	lonelyAfter  = 5 * time.Second        // a member without a leader for so long says why
	lookAround   = 10 * time.Second       // between looks at the others of a member with a leader
)

// assemble runs until ctx ends. While the node is no voting member it forms the
// cluster with its peers, or finds it and asks to be taken in; later it only
// watches, and says what is wrong when there is no leader.
func (n *Node) assemble(ctx context.Context) {
	var lastSaid, looked time.Time
	lonely := time.Now()
	for {
		pause, why := formingPause, ""
		switch own, ok := n.ownServer(); {
		case n.hasFailed():
			return
		case !ok || own.Suffrage != raft.Voter:
			why = n.seek(ctx, ok)
		default:
			pause = settledPause
			if r := n.raft.Load(); n.replayed(r) != nil {
				pause = formingPause
			}
			if _, id := n.raft.Load().LeaderWithID(); id != "" {
				lonely = time.Now()
				n.removed.Store(false)
				why = n.correctOwnAddress(ctx, own)
				if time.Since(looked) > lookAround { // it speaks to the leader alone, and has to find the others without one
					n.probeAll(ctx)
					looked = time.Now()
				}
				if pause == settledPause {
					n.heard.Clear() // the log says who is a member, and who is not any more
				}
			} else {
				res := n.probeAll(ctx) // the leader may be one to be heard of first
				long := time.Since(lonely) > lonelyAfter
				if why = n.leftOut(ctx, res, long); why == "" && long {
					why = n.diagnose(res)
				}
			}
		}
		if ctx.Err() != nil {
			return
		}
		n.setWaiting(why)
		if why == "" {
			lastSaid = time.Time{}
		} else if time.Since(lastSaid) >= waitingEvery {
			lastSaid = time.Now()
			n.log.Info("waiting", "for", why)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

func (n *Node) setWaiting(why string) {
	if why == "" {
		n.waiting.Store(nil)
		return
	}
	n.waiting.Store(&why)
}

// ownServer returns this server's entry in raft's newest configuration.
func (n *Node) ownServer() (raft.Server, bool) {
	for _, s := range n.raft.Load().GetConfiguration().Configuration().Servers {
		if s.ID == n.id.Self.ID() {
			return s, true
		}
	}
	return raft.Server{}, false
}

// seek makes one attempt to become a member and returns what it waits for.
// known = this server is in its own configuration, as a non-voter.
func (n *Node) seek(ctx context.Context, known bool) string {
	res := n.probeAll(ctx)
	if ctx.Err() != nil {
		return ""
	}
	if !known && n.isFresh() {
		allFresh, why := n.formable(res)
		founder := n.cfg.founders()[0]
		if allFresh && founder == n.cfg.NodeID {
			if why := n.claimed(); why != "" {
				return why
			}
			return n.bootstrap(res)
		}
		if allFresh {
			return "node " + founder + " to found the cluster"
		}
		if !anyState(res) {
			return why
		}
	}
	return n.joinOnce(ctx, res)
}

// claimed says why this node may not take part in founding a cluster although the lists allow it. A
// cluster may have outgrown them; then these nodes, which lost their disks, would
// found a second one beside it. But the members still speak to a node they miss, and each
// listens for that first.
func (n *Node) claimed() string {
	if by := n.stream.Claim(); by != nil {
		return fmt.Sprintf("an operator: %s, of the existing cluster %s, takes this node for a member, so it must not found another: name the members in --peers, or 'holdfast member replace %s %s'; if that cluster is gone for good, restart %s",
			by.By, by.Cluster, n.cfg.NodeID, n.addr, n.cfg.NodeID)
	}
	if quiet := n.listensFor(); time.Since(n.started) < quiet {
		return fmt.Sprintf("members of an existing cluster to speak up, until %v after the start", quiet)
	}
	return ""
}

// listensFor is how long members may take to call one that has come back. If it was their leader they
// have to miss it first, which takes up to two heartbeat timeouts (see silenceLimit). A call to a machine that was
// off hangs for the peer timeout before the next is made; on loopback there is no such machine.
func (n *Node) listensFor() time.Duration {
	quiet := 2 * n.cfg.HeartbeatTimeout
	if len(n.cfg.Peers) == 1 { // it has only itself to ask
		quiet *= 2
	}
	if at, err := netip.ParseAddrPort(n.addr); err != nil || !at.Addr().IsLoopback() {
		quiet += n.cfg.PeerTimeout
	}
	return quiet
}

// formable says whether every founder answered as fresh, with the same founders,
// and nobody else has state; else what is missing. A founder that did not answer
// may hold the cluster's state, so nothing less will do.
func (n *Node) formable(res []probed) (bool, string) {
	var missing []string
	own := n.cfg.founders()
	for _, p := range res {
		switch {
		case p.err != nil && !slices.Contains(own, p.peer.ID): // it need not exist
		case p.err != nil:
			missing = append(missing, fmt.Sprintf("%s at %s (%v)", p.peer.ID, p.peer.Addr, shortErr(p.err)))
		case !slices.Equal(p.ans.Founders, own):
			missing = append(missing, fmt.Sprintf("%s to have the same peer list (by its own %s found the cluster, by this node's %s)", p.peer.ID, strings.Join(p.ans.Founders, ","), strings.Join(own, ",")))
		case !p.ans.Fresh:
			missing = append(missing, p.peer.ID+" (it has state of an earlier cluster)")
		case p.ans.Claimed != "":
			missing = append(missing, p.peer.ID+" (it waits for "+p.ans.Claimed+")")
		}
	}
	return len(missing) == 0, strings.Join(missing, "; ")
}

func anyState(res []probed) bool {
	return slices.ContainsFunc(res, func(p probed) bool { return p.err == nil && !p.ans.Fresh })
}

func shortErr(err error) string {
	if errors.Is(err, context.DeadlineExceeded) {
		return "no answer"
	}
	if op := (*net.OpError)(nil); errors.As(err, &op) && op.Op == "dial" {
		if sys := (*os.SyscallError)(nil); errors.As(op.Err, &sys) {
			return sys.Err.Error() // the address is said already
		}
	}
	return err.Error()
}

// bootstrap founds the cluster with exactly the incarnations that answered.
func (n *Node) bootstrap(res []probed) string {
	servers := []raft.Server{{Suffrage: raft.Voter, ID: n.id.Self.ID(), Address: n.id.Self.At(n.addr)}}
	for _, p := range res {
		if slices.Contains(n.cfg.founders(), p.peer.ID) {
			servers = append(servers, raft.Server{Suffrage: raft.Voter, ID: p.ans.Server.ID(), Address: p.ans.Server.At(p.peer.Addr)})
		}
	}
	n.log.Info("every founder is fresh, founding the cluster", "servers", len(servers))
	r := n.raft.Load()
	if err := n.wait(n.ctx, r.BootstrapCluster(raft.Configuration{Servers: servers})); err == nil {
		n.lookNow() // nobody leads yet, and only this node could
	} else if !errors.Is(err, context.Canceled) {
		return fmt.Sprintf("another attempt to found the cluster (%v)", err)
	}
	return ""
}

// wait waits for a raft future no longer than ctx, and not past a failure: raft
// may never answer one.
func (n *Node) wait(ctx context.Context, f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-n.failing:
		return n.failure()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// leftOut finds out whether the others have a leader that does not have this member, and sees to it that
// it gets one. It returns what is waited for. Who follows may have an old list of the members, and is
// believed only when that has lasted for long.
func (n *Node) leftOut(ctx context.Context, res []probed, long bool) string {
	if i := slices.IndexFunc(res, func(p probed) bool { return p.err == nil && Role(p.ans.Role) == RoleLeader }); i > 0 {
		res = slices.Concat(res[i:i+1], res) // the leader first
	}
	for _, p := range res {
		if p.err != nil || p.ans.LeaderID == "" || Role(p.ans.Role) != RoleLeader && !long {
			continue
		}
		addr, other := findServer(p.ans.Servers, n.id.Self)
		switch {
		case addr == "" && other != "":
			return fmt.Sprintf("an operator: the cluster has replaced this server, %s, by %s: remove the data directory %s", n.id.Self, other, n.cfg.DataDir)
		case addr != string(n.transport.LocalAddr()): // removed while away, or moved to another address
			return n.joinOnce(ctx, []probed{p})
		case Role(p.ans.Role) == RoleLeader:
			return ""
		}
	}
	return ""
}

// diagnose says why a member has no leader.
func (n *Node) diagnose(res []probed) string {
	var silent []string
	members := n.answerProbe().Servers
	for _, p := range res {
		// Who is no member could not vote.
		if _, id := findServer(members, serverid.Name{Node: p.peer.ID}); p.err != nil && id != "" {
			silent = append(silent, fmt.Sprintf("%s at %s (%v)", p.peer.ID, p.peer.Addr, shortErr(p.err)))
		}
	}
	if len(silent) == 0 {
		return "a leader to be elected"
	}
	return "a leader; these nodes do not answer: " + strings.Join(silent, "; ")
}

// findServer looks for name in a configuration and returns its address there, and
// the id of another incarnation of the same node; empty = not found.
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

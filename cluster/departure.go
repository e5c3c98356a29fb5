package cluster

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// An orchestrator may stop a node while another is down: a StatefulSet's rollout does not look at the lower
// ordinals. A node that is told to stop can therefore keep running until the other voters are a quorum without it.
//
// Two nodes must not each count on the other. A node reports that it is leaving before it probes the others, and
// counts none that reports the same. So of two that decide at once, at least one sees the other. Both then withdraw,
// and try again after a random pause.

const (
	departureInterval = 250 * time.Millisecond // the shortest pause between attempts; the longest is twice that
	// outageTime is how long a node must see no quorum to keep before it stops anyway. It outlasts an election and
	// two failed probes.
	outageTime = 5 * time.Second
)

// departure is what a node tells its peers about its own stop.
type departure struct {
	requested  atomic.Bool
	leaving    atomic.Bool
	readyDelay atomic.Pointer[func() error]
}

// OnReadyDelay sets the check that fails while this node is ready, but must not yet replace another: its new address
// may not have reached all hosts. Peers in [Node.AwaitSafeStop] do not count on it until the check passes.
func (n *Node) OnReadyDelay(check func() error) { n.departure.readyDelay.Store(&check) }

// describeDeparture fills in the fields that AwaitSafeStop reads from a peer.
func (n *Node) describeDeparture(resp *transport.ProbeResponse) {
	d := &n.departure
	resp.Stopping, resp.Leaving = d.requested.Load(), d.leaving.Load()
	delay := d.readyDelay.Load()
	resp.Unready = n.Ready() != nil || delay != nil && (*delay)() != nil
}

// AwaitSafeStop returns when the node can stop without taking away the quorum, or when ctx ends. The node serves
// meanwhile, and the caller must stop it afterwards.
//
// It also returns if there is no quorum to keep: the cluster has fewer than three members to begin with, it has no
// leader, or all running voters have been told to stop.
func (n *Node) AwaitSafeStop(ctx context.Context) {
	d := &n.departure
	d.requested.Store(true)
	defer d.leaving.Store(true)
	if len(n.servers()) < 3 { // not voters: a replacement of a lost disk passes through two
		return
	}
	logged := ""
	for needed := time.Now(); ; {
		d.leaving.Store(true)
		missing, inUse := n.missingVoters(ctx)
		switch {
		case missing == "" || ctx.Err() != nil:
			return
		case inUse:
			needed = time.Now()
		case time.Since(needed) >= outageTime:
			n.log.Info("stopping anyway: the cluster has no leader, or its other nodes are stopping too")
			return
		}
		d.leaving.Store(false)
		if inUse && missing != logged {
			n.log.Warn("the stop waits, because the quorum needs this node; repair or replace the others, or after a scale-down remove them as members",
				"missing", missing)
			if logged == "" { // a terminating pod may no longer be sent new certificates and access rules
				transfer, cancel := context.WithTimeout(ctx, transferLimit)
				_ = n.TransferLeadership(transfer) // Shutdown tries again
				cancel()
			}
			logged = missing
		}
		select {
		case <-time.After(departureInterval + rand.N(departureInterval)):
		case <-ctx.Done():
		}
	}
}

// missingVoters describes the voters that could not serve if this node stopped. It returns "" if the rest are a
// quorum. inUse reports whether this node belongs to a working cluster in which another voter is to keep running.
func (n *Node) missingVoters(ctx context.Context) (missing string, inUse bool) {
	voters := slices.DeleteFunc(slices.Clone(n.servers()), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	self := slices.IndexFunc(voters, func(s raft.Server) bool { return s.ID == n.id.Self.ID() })
	if self < 0 {
		return "", false
	}
	quorum, others := len(voters)/2+1, slices.Delete(voters, self, self+1)
	found := n.otherVoters(ctx, func(raft.ServerID) bool { return true })
	var problems []string
	for _, s := range others {
		problem := "is unreachable"
		if i := slices.IndexFunc(found, func(v voter) bool { return v.ID == s.ID }); i >= 0 {
			peer := found[i].resp
			problem, inUse = unavailability(peer), inUse || !peer.Stopping && peer.LeaderID != ""
		}
		if name, _ := serverid.ParseID(s.ID); problem != "" {
			problems = append(problems, fmt.Sprint(name.Node, " ", problem))
		}
	}
	if len(others)-len(problems) >= quorum {
		return "", false
	}
	return cmp.Or(strings.Join(problems, ", "), "a third voter"), inUse && n.Ready() == nil && n.Liveness() == nil
}

// unavailability says why a quorum cannot count on a voter that has answered a probe, or returns "".
func unavailability(p transport.ProbeResponse) string {
	switch {
	case p.Leaving:
		return "is stopping"
	case p.Unready || p.LeaderID == "": // an older release reports only the latter
		return "is not ready"
	}
	return ""
}

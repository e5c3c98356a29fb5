package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// successors chooses the next leader for a leader that goes, and finds out when it serves.
type successors struct {
	node         string
	raft         raftView
	probes       voterProbes
	reachable    func(raft.ServerID) bool // by heartbeats
	lastTakeover func() string            // the node whose Takeover was applied last
	pingVoters   func()
}

// fewSessions is a number of clients whose handshakes hardly delay a new leader.
const fewSessions = 256

// targets returns the other voters that are reachable and nearly up to date, highest applied index
// first: a node that has just started may have the whole log, but cannot serve until it has applied it.
// Nodes that are slow, stopping or without a quorum of their own come last, and before them those that a fleet has yet
// to return to after a restart. It also returns how many entries each of the remaining reachable voters lags.
func (su *successors) targets(ctx context.Context) (targets []raft.Server, lagging map[raft.ServerID]uint64) {
	last := su.raft.lastIndex()
	found := su.probes.otherVoters(ctx, su.reachable)
	var most int64
	for _, v := range found {
		if v.resp.Applied+InFlight >= last { // otherwise its sessions would have to wait
			most = max(most, v.resp.Sessions)
		}
	}
	missing := func(v voter) int64 { return max(most-v.resp.Sessions, 0) / fewSessions }
	slices.SortStableFunc(found, func(a, b voter) int {
		return cmp.Or(cmp.Compare(su.drawbacks(a), su.drawbacks(b)), cmp.Compare(missing(a), missing(b)),
			cmp.Compare(b.resp.Applied, a.resp.Applied))
	})
	lagging = map[raft.ServerID]uint64{}
	for _, v := range found {
		if v.resp.LastIndex+InFlight < last {
			lagging[v.ID] = last - v.resp.LastIndex
		} else {
			targets = append(targets, v.Server)
		}
	}
	return targets, lagging
}

// drawbacks ranks a transfer's target; 0 is best.
func (su *successors) drawbacks(v voter) (rank int) {
	if state := v.resp.State; state != nil && len(state.Links) > 0 {
		if _, ok := state.QuorumFsync(su.raft.voters(), su.node); !ok {
			rank += 2
		}
	}
	if v.resp.Slow || v.resp.Stopping {
		rank++
	}
	return rank
}

// targetError explains why node is not among the transfer targets. lagging comes from targets.
func (su *successors) targetError(node string, lagging map[raft.ServerID]uint64) error {
	var members []string
	for _, s := range su.raft.servers() {
		name, peer, err := serverPeer(s)
		if err != nil {
			continue
		}
		members = append(members, name.Node)
		if name.Node != node || s.Suffrage != raft.Voter {
			continue
		}
		if behind, ok := lagging[s.ID]; ok {
			return fmt.Errorf("%w: %s is lagging: it answers, but its log is %d entries behind; retry when it has caught up", ErrRefused, node, behind)
		}
		return fmt.Errorf("%w: %s is unreachable: it does not answer at %s", ErrRefused, node, peer.Addr)
	}
	if slices.Contains(members, node) {
		return fmt.Errorf("%w: %s is a non-voter: retry when it has caught up and been promoted", ErrRefused, node)
	}
	slices.Sort(members)
	return fmt.Errorf("%w: %s is not a member; the members are %s", ErrRefused, node, strings.Join(slices.Compact(members), ", "))
}

// anyElectable reports whether another voter answers and has all committed entries.
func (su *successors) anyElectable(ctx context.Context) bool {
	committed := su.raft.commitIndex()
	return slices.ContainsFunc(su.probes.otherVoters(ctx, su.reachable), func(v voter) bool { return v.resp.LastIndex >= committed })
}

// successorPollInterval is the time between pings while a successor is awaited.
const successorPollInterval = 20 * time.Millisecond

// awaitSuccessor waits up to a second for the new leader's Takeover to be applied here. A slow disk needs several fsyncs
// for that, and by then this node's waiters would have lost their places. So it pings the voters meanwhile, which lets
// redirects name the successor as soon as it serves. See mesh.unappliedLeader.
func (su *successors) awaitSuccessor(ctx context.Context) {
	pinged := time.Now()
	poll(ctx, time.Second, func() bool {
		if time.Since(pinged) >= successorPollInterval {
			pinged = time.Now()
			su.pingVoters()
		}
		_, id := su.raft.leader()
		return id != "" && nodeID(id) != su.node && su.lastTakeover() != su.node
	})
}

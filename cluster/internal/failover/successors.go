package failover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

const (
	// fewSessions is a number of clients whose handshakes hardly delay a new leader.
	fewSessions = 256
	// A former leader waits up to takeoverWait for its successor to serve, and pings the voters meanwhile.
	takeoverWait         = time.Second
	takeoverPingInterval = 20 * time.Millisecond
)

// successors chooses the next leader for a leader that goes, and finds out when it serves.
type successors struct{ env *Env }

// targets returns the voters that a transfer to node should try, or an error if there are none. "" stands for any node.
func (s successors) targets(ctx context.Context, node string) ([]raft.Server, error) {
	ranked, lagging := s.rank(ctx)
	if node == "" {
		if len(ranked) == 0 {
			return nil, fmt.Errorf("%w: no other voter answers and is up to date", ErrRefused)
		}
		return ranked, nil
	}
	for _, server := range ranked {
		if serverid.NodeOf(server.ID) == node {
			return []raft.Server{server}, nil
		}
	}
	return nil, fmt.Errorf("%w: %s %s", ErrRefused, node, s.whyNot(node, lagging))
}

// rank returns the other voters that answer and are up to date, best first. It also returns by how many entries each of
// the rest lags, if it answers.
func (s successors) rank(ctx context.Context) (ranked []raft.Server, lagging map[raft.ServerID]uint64) {
	last := s.env.Raft.LastIndex() // before the probes, so that entries appended meanwhile do not count as lag
	voters := s.env.Prober.OtherVoters(ctx, s.env.reachable)

	var mostSessions int64
	for _, v := range voters {
		if v.Answer.Applied+s.env.MaxLag >= last { // otherwise its sessions would have to wait
			mostSessions = max(mostSessions, v.Answer.Sessions)
		}
	}
	missingSessions := func(v Voter) int64 { return max(mostSessions-v.Answer.Sessions, 0) / fewSessions }
	slices.SortStableFunc(voters, func(a, b Voter) int {
		return cmp.Or(
			cmp.Compare(s.drawbacks(a), s.drawbacks(b)),
			// A fleet that has yet to return to a restarted node would make all its handshakes at once.
			cmp.Compare(missingSessions(a), missingSessions(b)),
			// A node that has just started may have the whole log, but cannot serve until it has applied it.
			cmp.Compare(b.Answer.Applied, a.Answer.Applied),
		)
	})

	lagging = map[raft.ServerID]uint64{}
	for _, v := range voters {
		if v.Answer.LastIndex+s.env.MaxLag < last {
			lagging[v.ID] = last - v.Answer.LastIndex
		} else {
			ranked = append(ranked, v.Server)
		}
	}
	return ranked, lagging
}

// drawbacks weighs what speaks against a successor. 0 is best.
func (s successors) drawbacks(v Voter) (weight int) {
	if v.Answer.Slow || v.Answer.Stopping {
		weight++
	}
	state := v.Answer.State
	if state == nil || len(state.Links) == 0 { // a node that has only just started
		return weight
	}
	_, hasQuorum := state.QuorumFsync(s.env.Raft.Voters(), s.env.Self.Node)
	if !hasQuorum {
		weight += 2 // worse than slow: it could not serve at all once this node has stopped
	}
	return weight
}

// whyNot completes a sentence about a node that rank has left out.
func (s successors) whyNot(node string, lagging map[raft.ServerID]uint64) string {
	var members []string
	for _, server := range s.env.Raft.Servers() {
		name, addr, err := serverid.ParseAddress(server.Address)
		if err != nil {
			continue
		}
		members = append(members, name.Node)
		if name.Node != node || server.Suffrage != raft.Voter {
			continue
		}
		if behind, ok := lagging[server.ID]; ok {
			const format = "is lagging: it answers, but its log is %d entries behind; retry when it has caught up"
			return fmt.Sprintf(format, behind)
		}
		return "is unreachable: it does not answer at " + addr
	}
	if slices.Contains(members, node) {
		return "is a non-voter: retry when it has caught up and been promoted"
	}
	slices.Sort(members)
	members = slices.Compact(members) // a node has two incarnations while it is being replaced
	return "is not a member; the members are " + strings.Join(members, ", ")
}

// anyElectable reports whether another voter answers and has all committed entries.
func (s successors) anyElectable(ctx context.Context) bool {
	committed := s.env.Raft.CommitIndex()
	voters := s.env.Prober.OtherVoters(ctx, s.env.reachable)
	return slices.ContainsFunc(voters, func(v Voter) bool { return v.Answer.LastIndex >= committed })
}

// areQuorum reports whether the voters that answer heartbeats are a quorum without this node.
func (s successors) areQuorum() bool {
	reachable := 0
	for _, link := range s.env.Peers.Links() {
		if s.env.reachable(link.ID) {
			reachable++
		}
	}
	return reachable > s.env.Raft.Voters()/2
}

// linkTo returns the link to a server. If that is no voter, the link does not work.
func (s successors) linkTo(id raft.ServerID) Link {
	for _, link := range s.env.Peers.Links() {
		if link.ID == id {
			return link
		}
	}
	return Link{}
}

// awaitTakeover waits until the new leader's Takeover has been applied here, which tells this node where to redirect.
func (s successors) awaitTakeover(ctx context.Context) {
	self := s.env.Self.Node
	pinged := time.Now()
	sleep.Until(ctx, takeoverWait, func() bool {
		// A slow disk needs several fsyncs for the Takeover, and by then this node's waiters would have lost their
		// places. The successor's answer to a ping has its address as soon as it serves.
		if time.Since(pinged) >= takeoverPingInterval {
			pinged = time.Now()
			s.env.Peers.PingNow()
		}
		_, leader := s.env.Raft.Leader()
		replaced := leader != "" && serverid.NodeOf(leader) != self
		return replaced && s.env.LastTakeover() != self
	})
}

// LeadsAsWell reports whether a voter in the given state would lead as well as the node that has these links.
func LeadsAsWell(voter quorum.State, links []Link) bool {
	if voter.Fsync > slowFsync || voter.Pause != 0 {
		return false
	}
	wouldLose := func(link Link) bool { return link.Works() && voter.Links[link.Node].Silence > quorum.LinkTimeout }
	return !slices.ContainsFunc(links, wouldLose)
}

package cluster

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/failover"
	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/internal/sleep"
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
	// recoveryTime applies instead while enough voters may still be running to elect a leader: a silent one may be paused.
	recoveryTime = time.Minute
	// recheckTime is how long the peers get to test their links before the first attempt.
	recheckTime = 5 * time.Millisecond
)

// departure is a node's own planned stop.
type departure struct {
	n *Node

	requested  atomic.Bool
	leaving    atomic.Bool
	delayed    atomic.Bool
	readyDelay atomic.Pointer[func() error]
}

// describe fills in the fields that AwaitSafeStop reads from a peer.
func (d *departure) describe(resp *transport.ProbeResponse) {
	resp.Stopping, resp.Leaving = d.requested.Load(), d.leaving.Load()
	delay := d.readyDelay.Load()
	resp.Unready = resp.State.Unready || delay != nil && (*delay)() != nil
}

func (d *departure) await(ctx context.Context) {
	n := d.n
	d.requested.Store(true)
	defer d.leaving.Store(true)
	defer d.delayed.Store(false)
	if len(n.servers()) < 3 { // not voters: a replacement of a lost disk passes through two
		return
	}
	began, logged := time.Now(), ""
	inUse, viable := began, began
	n.monitor.testLinks(true)
	for pause := recheckTime; sleep.For(ctx, pause); pause = departureInterval + rand.N(departureInterval) {
		d.leaving.Store(true)
		s := d.survey(ctx)
		// A link counts only if it has worked since the request to stop.
		if _, votes := s.view[n.cfg.NodeID]; !votes || ctx.Err() != nil || s.view.Survives(min(time.Since(began), quorum.LinkTimeout), n.cfg.NodeID) {
			return
		}
		if s.inUse {
			inUse = time.Now()
		}
		if s.inUse || s.viable {
			viable = time.Now()
		}
		if time.Since(viable) >= outageTime || time.Since(inUse) >= recoveryTime {
			n.log.Info("stopping anyway: the cluster has no leader, or its other nodes are stopping too")
			return
		}
		d.leaving.Store(false)
		d.delayed.Store(true)
		missing := cmp.Or(strings.Join(s.view.Problems(n.cfg.NodeID), ", "), "a third voter")
		if s.inUse && missing != logged && !s.view.Survives(quorum.LinkTimeout, n.cfg.NodeID) {
			n.log.Warn("the stop waits, because the quorum needs this node; repair or replace the others, or after a scale-down remove them as members",
				"missing", missing)
			if logged == "" && s.successor { // a terminating pod may no longer be sent new certificates and access rules
				transfer, cancel := context.WithTimeout(ctx, transferLimit)
				_ = n.TransferLeadership(transfer) // Shutdown tries again
				cancel()
			}
			logged = missing
		}
	}
}

// survey is the state of the voters at one attempt to stop.
type survey struct {
	view      quorum.View
	inUse     bool // this node belongs to a working cluster in which another voter is to keep running
	viable    bool // the same may be true after an election, or when a silent voter resumes
	successor bool // another voter could lead as well as this one
}

func (d *departure) survey(ctx context.Context) survey {
	n := d.n
	s, links := survey{view: n.monitor.View()}, n.monitor.Links()
	peers := make([]Peer, len(links))
	for i, l := range links {
		_, peers[i], _ = serverPeer(l.Server) // the peer monitor has only valid addresses
	}
	running, staying := 1, false
	probes := n.probes.each(ctx, peers)
	_, leader := n.leader()
	for i, p := range probes {
		l, voter := links[i], quorum.Voter{Problem: quorum.Unreachable}
		heard := leader == l.ID || leader == n.id.Self.ID() && !n.transport.Unreachable(l.ID)
		switch {
		case p.err == nil && p.resp.Server.ID() == l.ID:
			voter = d.assess(p.resp)
			running, staying = running+1, staying || !p.resp.Stopping
			s.inUse = s.inUse || !p.resp.Stopping && p.resp.LeaderID != ""
			state := cmp.Or(p.resp.State, &quorum.State{})
			if voter.Problem == "" && failover.LeadsAsWell(*state, links) {
				s.successor = true
			}
		case l.State.Stopping && (!heard || l.Works()): // it has gone; Raft may take a moment to notice
		case heard: // over Raft's connections, although this node cannot dial it
			running, staying, s.inUse = running+1, true, true
		case p.err != nil && !errors.Is(p.err, syscall.ECONNREFUSED) && time.Since(l.Answered) < recoveryTime:
			running, staying = running+1, true
		}
		s.view[l.Node] = voter
	}
	live := n.Liveness() == nil
	s.inUse, s.viable = live && s.inUse && leader != "", live && staying && running > len(s.view)/2
	return s
}

// assess describes a voter that has answered a probe.
func (d *departure) assess(p transport.ProbeResponse) quorum.Voter {
	if p.Leaving {
		return quorum.Voter{Problem: "is stopping"}
	}
	state := *cmp.Or(p.State, &quorum.State{})
	state.Unready = p.Unready || p.LeaderID == "" // an older release reports only the latter
	if own, _ := d.n.store.LatestFsync(); own > quorum.MaxFsync {
		state.Fsync = 0 // this node is no better
	}
	return quorum.Voter{Problem: state.Problem(), Links: state.Links}
}

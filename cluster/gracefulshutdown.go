package cluster

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/failover"
	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/cluster/internal/safestop"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

const (
	// linkTestTime is how long the peers get to test their links before the first attempt to stop.
	linkTestTime = 5 * time.Millisecond
	// stopRetryInterval is the shortest pause between two attempts. The longest is twice that.
	stopRetryInterval = 250 * time.Millisecond
)

// gracefulShutdown delays a requested stop while the quorum needs this node. It probes the other voters, and carries
// out what package safestop decides.
type gracefulShutdown struct {
	n *Node

	requested  atomic.Bool                  // the node has been told to stop
	leaving    atomic.Bool                  // it is deciding or has decided to stop, so no peer may count on it
	delayed    atomic.Bool                  // an attempt has failed, and the node still waits
	readyDelay atomic.Pointer[func() error] // see Node.OnReadyDelay
}

// describe fills in the fields that a stopping peer reads from this node's answer to a probe.
func (g *gracefulShutdown) describe(resp *transport.ProbeResponse) {
	resp.Stopping = g.requested.Load()
	resp.Leaving = g.leaving.Load()
	resp.Unready = resp.State.Unready || resp.State.FilesMissing || g.inReadyDelay()
}

// inReadyDelay reports whether the check of Node.OnReadyDelay still fails.
func (g *gracefulShutdown) inReadyDelay() bool {
	check := g.readyDelay.Load()
	return check != nil && (*check)() != nil
}

// await implements Node.AwaitSafeStop.
func (g *gracefulShutdown) await(ctx context.Context) {
	n := g.n
	g.requested.Store(true)
	defer g.leaving.Store(true) // the caller stops the node however the wait ends
	defer g.delayed.Store(false)

	// A cluster of one or two can never spare a node, so waiting would not help. Non-voters count too: a cluster of
	// three has only two voters while a replaced node catches up, and then the wait does help.
	if len(n.replica.Servers()) < 3 {
		return
	}

	wait := safestop.NewWait(n.cfg.NodeID, time.Now())
	n.monitor.testLinks(true) // the peers' links too, which are those that remain without this node
	pause := linkTestTime
	for sleep.For(ctx, pause) {
		g.leaving.Store(true) // before the probes, so that two nodes cannot each count on the other
		survey := g.survey(ctx)
		plan := wait.Step(time.Now(), survey)
		if ctx.Err() != nil || plan.Stop == safestop.Spare {
			return
		}
		if plan.Stop != "" {
			n.log.Info("stopping anyway: the cluster has no leader, or its other nodes are stopping too")
			return
		}

		g.postpone(ctx, plan)
		pause = stopRetryInterval + rand.N(stopRetryInterval)
	}
}

// postpone withdraws an attempt to stop, so that peers can count on this node again.
func (g *gracefulShutdown) postpone(ctx context.Context, plan safestop.Plan) {
	g.leaving.Store(false)
	g.delayed.Store(true)
	if plan.Missing != "" {
		g.n.log.Warn("the stop waits, because the quorum needs this node; "+
			"repair or replace the others, or after a scale-down remove them as members", "missing", plan.Missing)
	}
	if plan.HandOver {
		ctx, cancel := context.WithTimeout(ctx, transferLimit)
		defer cancel()
		_ = g.n.TransferLeadership(ctx) // Shutdown tries again
	}
}

// survey probes the other voters.
func (g *gracefulShutdown) survey(ctx context.Context) *safestop.Survey {
	n := g.n
	s := &safestop.Survey{View: n.monitor.View()}
	links := n.monitor.Links()
	voters := make([]peers.Peer, len(links))
	for i, link := range links {
		_, voters[i], _ = peers.FromServer(link.Server) // the peer monitor has only valid addresses
	}
	probes := n.prober.Each(ctx, voters)

	_, leader := n.replica.Leader()
	for i, probe := range probes {
		peer := g.observe(links[i], probe, leader)
		if peer.Answer != nil {
			peer.LeadsAsWell = failover.LeadsAsWell(*cmp.Or(peer.Answer.State, &quorum.State{}), links)
		}
		s.Peers = append(s.Peers, peer)
	}

	s.HasLeader = leader != ""
	s.Fsync, _ = n.store.LatestFsync()
	s.Live = !n.replica.HasFailed() && n.Liveness() == nil // last, because it can block for seconds
	return s
}

// observe combines what the probe, the pings and Raft say about one voter.
func (g *gracefulShutdown) observe(link failover.Link, probe peers.Result, leader raft.ServerID) safestop.Peer {
	leads := leader == link.ID
	follows := leader == g.n.replica.Self() && !g.n.transport.Unreachable(link.ID)
	peer := safestop.Peer{
		Node:          link.Node,
		SincePing:     time.Since(link.Answered),
		WasStopping:   link.State.Stopping,
		InRaftContact: leads || follows,
	}

	switch {
	case probe.Err != nil: // only a refused connection shows that the process is gone
		peer.Silent = !errors.Is(probe.Err, syscall.ECONNREFUSED)
	case probe.Resp.Server.ID() == link.ID: // a node with a new disk answers at the same address, but has no vote
		peer.Answer = &probe.Resp
	}
	return peer
}

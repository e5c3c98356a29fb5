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

// departure delays a graceful shutdown while the quorum needs this node. It probes the other voters, and carries out
// what package safestop decides.
type departure struct {
	n *Node

	requested  atomic.Bool                  // the node has been told to stop
	leaving    atomic.Bool                  // it is deciding or has decided to stop, so no peer may count on it
	delayed    atomic.Bool                  // an attempt has failed, and the node still waits
	readyDelay atomic.Pointer[func() error] // see Node.OnReadyDelay
}

// describe fills in the fields that a stopping peer reads from this node's answer to a probe.
func (d *departure) describe(resp *transport.ProbeResponse) {
	resp.Stopping = d.requested.Load()
	resp.Leaving = d.leaving.Load()
	resp.Unready = resp.State.Unready || resp.State.FilesMissing || d.inReadyDelay()
}

func (d *departure) inReadyDelay() bool {
	check := d.readyDelay.Load()
	return check != nil && (*check)() != nil
}

// await implements Node.AwaitSafeStop.
func (d *departure) await(ctx context.Context) {
	n := d.n
	d.requested.Store(true)
	defer d.leaving.Store(true)
	defer d.delayed.Store(false)
	// A cluster of one or two can never spare a node, so waiting would not help. Non-voters count too: a cluster of
	// three has only two voters while a replaced node catches up, and then the wait does help.
	if len(n.servers()) < 3 {
		return
	}
	wait := safestop.NewWait(n.cfg.NodeID, time.Now())
	n.monitor.testLinks(true)
	pause := linkTestTime
	for sleep.For(ctx, pause) {
		d.leaving.Store(true) // before the probes, so that two nodes cannot each count on the other
		survey := d.survey(ctx)
		plan := wait.Step(time.Now(), survey)
		if ctx.Err() != nil || plan.Stop == safestop.Spare {
			return
		}
		if plan.Stop != "" {
			n.log.Info("stopping anyway: the cluster has no leader, or its other nodes are stopping too")
			return
		}
		d.stay(ctx, plan)
		pause = stopRetryInterval + rand.N(stopRetryInterval)
	}
}

// stay withdraws an attempt to stop.
func (d *departure) stay(ctx context.Context, plan safestop.Plan) {
	d.leaving.Store(false)
	d.delayed.Store(true)
	if plan.Missing != "" {
		d.n.log.Warn("the stop waits, because the quorum needs this node; "+
			"repair or replace the others, or after a scale-down remove them as members", "missing", plan.Missing)
	}
	if plan.HandOver {
		ctx, cancel := context.WithTimeout(ctx, transferLimit)
		defer cancel()
		_ = d.n.TransferLeadership(ctx) // Shutdown tries again
	}
}

// survey probes the other voters.
func (d *departure) survey(ctx context.Context) *safestop.Survey {
	n := d.n
	s := &safestop.Survey{View: n.monitor.View()}
	links := n.monitor.Links()
	voters := make([]Peer, len(links))
	for i, link := range links {
		_, voters[i], _ = serverPeer(link.Server) // the peer monitor has only valid addresses
	}
	probes := n.probes.each(ctx, voters)
	_, leader := n.leader()
	for i, probe := range probes {
		peer := d.observe(links[i], probe, leader)
		if peer.Answer != nil {
			peer.LeadsAsWell = failover.LeadsAsWell(*cmp.Or(peer.Answer.State, &quorum.State{}), links)
		}
		s.Peers = append(s.Peers, peer)
	}
	s.HasLeader = leader != ""
	s.Fsync, _ = n.store.LatestFsync()
	s.Live = !n.hasFailed() && n.Liveness() == nil // last, because it can block for seconds
	return s
}

// observe combines what the probe, the pings and Raft say about one voter.
func (d *departure) observe(link failover.Link, probe probeResult, leader raft.ServerID) safestop.Peer {
	leads := leader == link.ID
	follows := leader == d.n.self && !d.n.transport.Unreachable(link.ID)
	peer := safestop.Peer{
		Node:          link.Node,
		SincePing:     time.Since(link.Answered),
		WasStopping:   link.State.Stopping,
		InRaftContact: leads || follows,
	}
	switch {
	case probe.err != nil:
		peer.Silent = !errors.Is(probe.err, syscall.ECONNREFUSED)
	case probe.resp.Server.ID() == link.ID: // a node with a new disk answers at the same address, but has no vote
		peer.Answer = &probe.resp
	}
	return peer
}

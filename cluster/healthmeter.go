package cluster

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/health"
	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// reportLifetime is how long the leader uses a follower's report, and a follower measures without being asked.
const reportLifetime = 3 * health.Window

// healthMeter measures this node's disk, CPU and links. Its state is used only while it measures as a follower.
type healthMeter struct {
	n         *Node
	measuring atomic.Bool // measureForLeader is running
	asked     atomic.Bool // the leader has asked for a report since the last window ended
	report    atomic.Pointer[health.Report]
}

// ask keeps a follower measuring, and returns its latest report, if any.
func (h *healthMeter) ask() *health.Report {
	h.asked.Store(true)
	if h.measuring.CompareAndSwap(false, true) {
		h.n.spawn(h.measureForLeader)
	}
	return h.report.Load()
}

// measureForLeader publishes a report per window until the leader has stopped asking.
func (h *healthMeter) measureForLeader() {
	defer h.measuring.Store(false)
	defer h.report.Store(nil)
	m := h.start(h.n.ctx, pingRequest{})
	defer m.Stop()

	window := health.Window / 2 // the first report arrives in time for the leader's first round
	var sinceAsked time.Duration
	for sinceAsked < reportLifetime {
		if !sleep.For(h.n.ctx, window) {
			return
		}
		h.report.Store(new(h.ownReport(m)))

		if h.asked.Swap(false) {
			sinceAsked = 0
		}
		sinceAsked += window
		window = health.Window
	}
}

// measurement is a running Monitor, with the reports that its pings have brought back.
type measurement struct {
	*health.Monitor
	meter  *healthMeter
	cancel context.CancelFunc
	voters map[string]raft.Server // the others, by node ID

	mu      sync.Mutex
	reports map[string]receivedReport // guarded by mu
}

type receivedReport struct {
	health.Report
	at time.Time
}

// start measures this node's disk, and pings the other voters with req.
func (h *healthMeter) start(ctx context.Context, req pingRequest) *measurement {
	n := h.n
	m := &measurement{meter: h, voters: map[string]raft.Server{}, reports: map[string]receivedReport{}}
	ctx, m.cancel = context.WithCancel(ctx)

	pings := map[string]func() error{}
	for _, s := range n.replica.Servers() {
		name, peer, err := peers.FromServer(s)
		if err != nil || s.Suffrage != raft.Voter || name == n.id.Self {
			continue
		}

		pinger := n.stream.NewPinger(ctx, name, peer.Addr)
		m.voters[peer.ID] = s
		pings[peer.ID] = func() error {
			var resp pingResponse
			err := pinger.Ping(req, &resp)

			m.mu.Lock()
			defer m.mu.Unlock()
			if resp.Report != nil {
				m.reports[peer.ID] = receivedReport{*resp.Report, time.Now()}
			}
			return err
		}
	}

	m.Monitor = health.StartMonitor(ctx, health.Probes{Fsync: n.store.ProbeFsync, Pings: pings, CPU: n.cpu()})
	return m
}

// ownReport ends a window of m, and returns this node's report for it.
func (h *healthMeter) ownReport(m *measurement) health.Report {
	n := h.n
	r := m.Report()
	r.UpToDate = n.Ready() == nil && n.replica.Raft().AppliedIndex()+InFlight >= n.transport.LeaderCommit()
	n.handovers.AddPauses(&r)
	return r
}

// Round ends a window of the leader's measurement.
func (m *measurement) Round() health.Round {
	round := health.Round{Voters: len(m.voters) + 1, Reports: map[string]health.Report{}}
	round.Reports[m.meter.n.cfg.NodeID] = m.meter.ownReport(m)

	m.mu.Lock()
	defer m.mu.Unlock()
	for node, r := range m.reports {
		if time.Since(r.at) < reportLifetime {
			round.Reports[node] = r.Report
		}
	}
	return round
}

// Server implements failover.Measurement.
func (m *measurement) Server(node string) raft.Server { return m.voters[node] }

// Stop implements failover.Measurement.
func (m *measurement) Stop() { m.cancel() }

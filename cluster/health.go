package cluster

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/audience"
	"github.com/holdfast-lock/holdfast/cluster/internal/health"
	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// Voters measure their health only while the leader asks them to. Its pings carry that request, and their
// responses the latest report. Followers ping each other with empty requests.

type pingRequest struct {
	Measure  bool   `json:"measure,omitempty"`
	Handover string `json:"handover,omitempty"` // describes one that the sender has just made

	// These belong to the mesh.
	State   bool   `json:"state,omitempty"`
	Recheck bool   `json:"recheck,omitempty"` // the sender has started or wants to stop: test all links now
	Epoch   uint64 `json:"epoch,omitempty"`   // the sender leads, and asks for the clients that cannot reach it
	Padding string `json:"padding,omitempty"`
}

type pingResponse struct {
	Report   *health.Report    `json:"report,omitempty"`
	State    *quorum.State     `json:"state,omitempty"`
	Stranded audience.Stranded `json:"stranded,omitempty"`
	Leading  *leaderClaim      `json:"leading,omitempty"`
}

// A leaderClaim is a voter's statement that it serves clients, and where.
type leaderClaim struct {
	Term       uint64 `json:"term"`
	ClientAddr string `json:"client_addr"`
	AdminAddr  string `json:"admin_addr,omitempty"`
	HTTPAddr   string `json:"http_addr,omitempty"`
}

// reportLifetime is how long the leader uses a follower's report, and a follower measures without being asked.
const reportLifetime = 3 * health.Window

// healthMeter makes this node's measurements, and passes a leader's to the rules that judge it.
// Its state is that of a follower.
type healthMeter struct {
	n         *Node
	measuring atomic.Bool
	asked     atomic.Bool // since the last window ended
	report    atomic.Pointer[health.Report]
}

// ask keeps a follower measuring, and returns its latest report, if any.
func (h *healthMeter) ask() *health.Report {
	if h.asked.Store(true); h.measuring.CompareAndSwap(false, true) {
		h.n.spawn(h.measureForLeader)
	}
	return h.report.Load()
}

// measureForLeader publishes a report per window until the leader has stopped asking.
func (h *healthMeter) measureForLeader() {
	defer h.measuring.Store(false)
	defer h.report.Store(nil)
	m := h.start(h.n.ctx, pingRequest{})
	defer m.stop()
	window := health.Window / 2 // the first report arrives in time for the leader's first round
	for unasked := time.Duration(0); unasked < reportLifetime; unasked, window = unasked+window, health.Window {
		if !sleep.For(h.n.ctx, window) {
			return
		}
		h.report.Store(new(h.ownReport(m)))
		if h.asked.Swap(false) {
			unasked = 0
		}
	}
}

// measurement is a running Monitor, with the reports that its pings have brought back.
type measurement struct {
	*health.Monitor
	stop   context.CancelFunc
	voters map[string]raft.Server // the others, by node ID

	mu      sync.Mutex
	reports map[string]receivedReport // guarded by mu
	older   bool                      // guarded by mu: a voter cannot measure
}

type receivedReport struct {
	health.Report
	at time.Time
}

// start measures this node's disk, and pings the other voters with req.
func (h *healthMeter) start(ctx context.Context, req pingRequest) *measurement {
	n := h.n
	m := &measurement{voters: map[string]raft.Server{}, reports: map[string]receivedReport{}}
	ctx, m.stop = context.WithCancel(ctx)
	pings := map[string]func() error{}
	for _, s := range n.servers() {
		name, peer, err := serverPeer(s)
		if err != nil || s.Suffrage != raft.Voter || name == n.id.Self {
			continue
		}
		pinger := n.stream.NewPinger(ctx, name, peer.Addr)
		m.voters[peer.ID], pings[peer.ID] = s, func() error {
			var resp pingResponse
			err := pinger.Ping(req, &resp)
			m.mu.Lock()
			defer m.mu.Unlock()
			if m.older = m.older || errors.Is(err, transport.ErrNoPings); resp.Report != nil {
				m.reports[peer.ID] = receivedReport{*resp.Report, time.Now()}
			}
			return err
		}
	}
	m.Monitor = health.StartMonitor(ctx, health.Probes{Fsync: n.store.ProbeFsync, Pings: pings, CPU: n.cpu()})
	return m
}

// ownReport ends a window of m.
func (h *healthMeter) ownReport(m *measurement) health.Report {
	n := h.n
	r := m.Report()
	r.UpToDate = n.Ready() == nil && n.raft.Load().AppliedIndex()+InFlight >= n.transport.LeaderCommit()
	r.UpToDate = r.UpToDate && n.handovers.pause() == 0
	if own := n.handovers.own.Load(); own != nil {
		r.Streak, r.Since = own.streak, time.Since(own.at)
	}
	return r
}

// round ends a window of the leader's measurement. An older voter might be the leader's fastest follower,
// so with one the round has no followers, and no handover happens.
func (h *healthMeter) round(m *measurement) health.Round {
	round := health.Round{Voters: len(m.voters) + 1, Reports: map[string]health.Report{h.n.cfg.NodeID: h.ownReport(m)}}
	m.mu.Lock()
	defer m.mu.Unlock()
	for node, r := range m.reports {
		if !m.older && time.Since(r.at) < reportLifetime {
			round.Reports[node] = r.Report
		}
	}
	return round
}

// watchOwnSpeed feeds a health.Policy for one term of this node's leadership.
func (h *healthMeter) watchOwnSpeed(ctx context.Context, term uint64) {
	n := h.n
	policy, usage, longestWait := health.NewPolicy(n.cfg.NodeID), health.NewUsage(n.cpu()), h.watchWaits()
	var m *measurement // nil unless the voters are measuring
	for {
		due := time.Now().Add(health.Jitter(health.Window))
		if !sleep.For(ctx, time.Until(due)) {
			return
		}
		now := time.Now()
		suspect := policy.Suspect(now, longestWait(now.Sub(due)), usage.Cores()/float64(runtime.NumCPU()))
		if m == nil {
			if suspect && n.voters() > 2 { // of two voters, both are in every quorum
				m = h.start(ctx, pingRequest{Measure: true})
			}
			continue
		}
		round := h.round(m)
		decision := policy.Judge(now, round)
		n.log.Debug("measured the voters", "reports", round.Reports, "cleared", decision.Cleared)
		if decision == (health.Decision{}) {
			continue
		}
		m.stop()
		if plan := decision.Handover; plan != nil && !n.deposed(term) {
			n.handovers.forSpeed(n.ctx, term, plan, m.voters[plan.To.Node])
		}
		m = nil
	}
}

// watchWaits returns a function to call once per window, with the lateness of that call. It reports how long
// commits may have had to wait: for this process, its disk, or the quorum's followers.
func (h *healthMeter) watchWaits() func(late time.Duration) time.Duration {
	n := h.n
	before, own, peers := n.FsyncLatency().Log, health.Delays{}, map[raft.ServerID]health.Delays{}
	return func(late time.Duration) time.Duration {
		after := n.FsyncLatency().Log
		fsync := time.Duration((after.Sum() - before.Sum()) * float64(time.Second) / float64(max(after.Count()-before.Count(), 1)))
		before = after
		rpcs := []time.Duration{0} // the leader's own copy
		for _, s := range n.servers() {
			if s.Suffrage == raft.Voter && s.ID != n.id.Self.ID() {
				delays := peers[s.ID]
				rpcs = append(rpcs, delays.Add(n.transport.TakeSlowestRPC(s.ID)))
				peers[s.ID] = delays
			}
		}
		slices.Sort(rpcs)
		return max(own.Add(max(late, fsync)), rpcs[len(rpcs)/2])
	}
}

// watchProgress feeds a progressWatch from the election until the end of Raft's term, because the Takeover can stall too.
func (h *healthMeter) watchProgress(term uint64) {
	n := h.n
	w := progressWatch{
		node: n.cfg.NodeID, heartbeatTimeout: n.cfg.HeartbeatTimeout, onlyHungDisk: !n.cfg.LeaderHandover, clients: n.clients,
	}
	for sleep.For(n.ctx, health.StallStep) && !n.deposed(term) && !n.hasFailed() {
		if v := w.step(h.sample(term)); v != nil {
			n.handovers.forProgress(n.ctx, term, v)
		}
	}
}

func (h *healthMeter) sample(term uint64) leaderSample {
	n := h.n
	fsync, idle := n.store.LatestFsync()
	writing := idle == 0 && fsync > 0
	s := leaderSample{
		commit: n.commitIndex(), lastIndex: n.lastIndex(), appending: writing && !n.appends.idle(), fsync: fsync,
		epoch: n.table.Epoch(), locks: n.table.Len(), paused: n.handovers.pause() > 0,
	}
	for _, l := range n.mesh.snapshot() {
		s.followers = append(s.followers, followerSample{l, n.transport.MatchIndex(l.ID, term), n.reachable(l.ID)})
	}
	return s
}

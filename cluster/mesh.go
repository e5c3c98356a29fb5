package cluster

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/audience"
	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// fullPacket makes a ping larger than an Ethernet frame, so that a link that drops large packets counts as broken.
var fullPacket = strings.Repeat("x", 1500)

// mesh pings every other voter on a connection that it keeps, and holds their answers. Raft uses only the leader's
// links, so it cannot tell what would remain without the leader.
type mesh struct {
	n *Node

	mu    sync.Mutex
	links map[raft.ServerID]*link // guarded by mu, including the values
}

// link is this node's knowledge of one other voter.
type link struct {
	raft.Server
	node string
	stop context.CancelFunc
	wake chan struct{}

	answered time.Time // the last ping; at first, when the link was created
	recheck  bool      // see pingRequest
	state    quorum.State
	reports  bool // its release sends a state
	stranded audience.Stranded
	epoch    uint64       // to which stranded refers
	leading  *leaderClaim // nil unless its last answer made one
}

func (l *link) works() bool { return time.Since(l.answered) <= quorum.LinkTimeout }

// run keeps the links in step with the configuration, and this node's own state current.
func (m *mesh) run() {
	n := m.n
	for m.connect(); sleep.For(n.ctx, m.untilNextPing()); {
		m.connect()
		committed := n.transport.LeaderCommit()
		for _, l := range m.snapshot() {
			committed = max(committed, l.state.Commit)
		}
		n.readiness.noteCommit(committed)
		if n.readiness.diskHangs() {
			n.warnings.Warn(n.log, "disk", diskHangsText, "store_timeout", n.cfg.StoreTimeout)
		}
		if took, idle := n.store.LatestFsync(); took > slowFsync && idle > 2*quorum.Interval {
			n.spawn(func() { _ = n.store.ProbeFsync() }) // or one slow write would mark an idle node forever
		}
	}
}

// untilNextPing aligns the pings of all links, so that an idle process wakes up once for them.
func (m *mesh) untilNextPing() time.Duration {
	return quorum.Interval - time.Since(m.n.started)%quorum.Interval
}

// connect starts the links that the configuration calls for, and stops the others.
func (m *mesh) connect() {
	n := m.n
	m.mu.Lock()
	defer m.mu.Unlock()
	servers := n.servers()
	if n.joiner.removed.Load() {
		servers = nil
	}
	for id, l := range m.links {
		if !slices.Contains(servers, l.Server) {
			l.stop()
			delete(m.links, id)
		}
	}
	for _, s := range servers {
		if m.links[s.ID] != nil || s.Suffrage != raft.Voter {
			continue
		}
		if name, peer, err := serverPeer(s); err == nil && name != n.id.Self {
			ctx, stop := context.WithCancel(n.ctx)
			l := &link{Server: s, node: name.Node, stop: stop, wake: make(chan struct{}, 1), answered: time.Now(), recheck: true}
			m.links[s.ID] = l
			n.spawn(func() { m.maintain(ctx, l, n.stream.NewSteadyPinger(ctx, name, peer.Addr, probeTimeout)) })
		}
	}
	n.stream.Reserve(2 * len(m.links))
}

func (m *mesh) maintain(ctx context.Context, l *link, pinger *transport.Pinger) {
	for {
		m.ping(l, pinger)
		select {
		case <-time.After(m.untilNextPing()):
		case <-l.wake:
		case <-ctx.Done():
			return
		}
	}
}

func (m *mesh) ping(l *link, pinger *transport.Pinger) {
	req, resp := pingRequest{State: true, Padding: fullPacket}, pingResponse{}
	if m.n.leading.Load() {
		req.Epoch = m.n.table.Epoch()
	}
	m.mu.Lock()
	req.Recheck, l.recheck = l.recheck, false
	m.mu.Unlock()
	if err := pinger.Ping(req, &resp); err != nil && !errors.Is(err, transport.ErrNoPings) {
		return
	}
	m.record(l.ID, resp.State)
	m.mu.Lock()
	defer m.mu.Unlock()
	l.answered, l.stranded, l.epoch = time.Now(), resp.Stranded, req.Epoch
	l.leading = resp.Leading
}

// unappliedLeader returns the voter that claims to lead in a term of which this node has applied no entry. claim is nil
// if there is none. Raft learns of a leader through the disk, so with a slow or hung one it could not redirect clients.
func (m *mesh) unappliedLeader() (node string, claim *leaderClaim) {
	minTerm := max(m.n.term(), m.n.applier.term.Load()+1)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.links {
		if l.leading != nil && l.leading.Term >= minTerm && l.works() {
			node = l.node
			claim = l.leading
			minTerm = claim.Term
		}
	}
	return node, claim
}

// record keeps the state from a voter's answer to a ping or a probe. It is nil for an older release.
func (m *mesh) record(from raft.ServerID, state *quorum.State) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if l := m.links[from]; l != nil {
		if l.state, l.reports = (quorum.State{}), state != nil; l.reports {
			l.state = *state
		}
	}
}

// pingNow tests this node's links at once and, with everywhere, those of its peers.
func (m *mesh) pingNow(everywhere bool) {
	m.connect()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.links {
		l.recheck = l.recheck || everywhere
		select {
		case l.wake <- struct{}{}:
		default:
		}
	}
}

// answer responds to a peer's ping.
func (m *mesh) answer(req pingRequest) pingResponse {
	if req.Recheck {
		m.pingNow(false)
	}
	resp := pingResponse{State: m.ownState()}
	if req.Epoch != 0 {
		resp.Stranded = m.n.clients.Stranded(req.Epoch)
	}
	term := m.n.term() // read first, so that a deposed leader cannot claim its successor's term
	if cfg := &m.n.cfg; m.n.Leading() {
		resp.Leading = &leaderClaim{term, cfg.AdvertiseClientAddr, cfg.AdvertiseAdminAddr, cfg.AdvertiseHTTPAddr}
	}
	return resp
}

func (m *mesh) snapshot() (links []link) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.links {
		links = append(links, *l)
	}
	return links
}

// fsyncOf returns the latest fsync time that a voter has reported.
func (m *mesh) fsyncOf(voter raft.ServerID) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if l := m.links[voter]; l != nil {
		return l.state.Fsync
	}
	return 0
}

func (m *mesh) ownState() *quorum.State {
	n := m.n
	s := &quorum.State{
		Unready: n.Ready() != nil, Stopping: n.departure.requested.Load(), Commit: raftState{n}.CommitIndex(),
		Pause: n.handovers.pause(), Links: map[string]quorum.Link{},
	}
	s.Fsync, _ = n.store.LatestFsync()
	for _, l := range m.snapshot() {
		s.Links[l.node] = quorum.Link{Silence: time.Since(l.answered), Fsync: l.state.Fsync}
	}
	return s
}

// announceAttempts allows for the packet loss that may be the reason for a handover.
const announceAttempts = 3

// announce tells the other voters of a handover, so that the event is shown whichever node an operator asks.
func (m *mesh) announce(text string) {
	for _, l := range m.snapshot() {
		name, peer, _ := serverPeer(l.Server) // the mesh has only valid addresses
		m.n.spawn(func() {
			ctx, cancel := context.WithCancel(m.n.ctx)
			defer cancel()
			pinger := m.n.stream.NewSteadyPinger(ctx, name, peer.Addr, probeTimeout)
			for range announceAttempts {
				if pinger.Ping(pingRequest{Handover: text}, &pingResponse{}) == nil {
					return
				}
			}
		})
	}
}

// View implements quorum.Observer.
func (m *mesh) View() quorum.View {
	m.connect()
	view := quorum.View{}
	if own, ok := m.n.ownServer(); ok && own.Suffrage == raft.Voter {
		state := m.ownState()
		view[m.n.cfg.NodeID] = quorum.Voter{Problem: state.Problem(), Links: state.Links}
	}
	for _, l := range m.snapshot() {
		if view[l.node] = (quorum.Voter{Problem: quorum.Unreachable}); l.works() {
			view[l.node] = quorum.Voter{Problem: l.state.Problem(), Links: l.state.Links}
		}
	}
	return view
}

// StopDelayed implements quorum.Observer.
func (m *mesh) StopDelayed() bool { return m.n.departure.delayed.Load() }

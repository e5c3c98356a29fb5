package cluster

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/failover"
	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/internal/sleep"
	"github.com/holdfast-lock/holdfast/wire"
)

// dnsCacheTime is how long the DNS of Kubernetes can answer with a recreated pod's old address.
const dnsCacheTime = 30 * time.Second

// fullPacket makes a ping larger than an Ethernet frame, so that a link that drops large packets counts as broken.
var fullPacket = strings.Repeat("x", 1500)

// peerMonitor pings every other voter on a connection that it keeps, and holds their answers. Raft uses only the
// leader's links, so it cannot tell what would remain without the leader.
type peerMonitor struct {
	n *Node

	mu    sync.Mutex
	links map[raft.ServerID]*link // guarded by mu, including the values

	clientAddrs atomic.Pointer[string] // see Node.VoterClientAddrs
}

// link is a failover.Link with the state of the goroutine that pings it.
type link struct {
	failover.Link
	dials   *peers.DialWatch
	stop    context.CancelFunc
	wake    chan struct{} // requests a ping before the next interval
	recheck bool          // the next ping sets pingRequest.Recheck
	leading *leaderClaim  // from its last answer; nil unless the voter claimed to lead

	clientAddr string // from its last answer
}

// run keeps the links in step with the configuration, and this node's own state current.
func (m *peerMonitor) run() {
	n := m.n
	m.connect()
	for sleep.For(n.ctx, m.untilNextPing()) {
		m.connect()

		// Use the other voters' commit indexes too: the leader's arrives with AppendEntries, and so lags with the log.
		committed := n.transport.LeaderCommit()
		for _, l := range m.Links() {
			committed = max(committed, l.State.Commit)
		}
		n.readiness.noteCommit(committed)

		if n.readiness.diskHangs() {
			n.warnings.Warn(n.log, "disk", diskHangsText, "store_timeout", n.cfg.StoreTimeout)
		}
		if failover.NeedsFsyncProbe(n.store.LatestFsync()) {
			n.spawn(func() { _ = n.store.ProbeFsync() })
		}
	}
}

// untilNextPing aligns the pings of all links, so that an idle process wakes up once for them.
func (m *peerMonitor) untilNextPing() time.Duration {
	return quorum.Interval - time.Since(m.n.started)%quorum.Interval
}

// connect starts the links that the configuration calls for, and stops the others. It also closes Raft's connections to
// addresses that have left the configuration.
func (m *peerMonitor) connect() {
	n := m.n
	m.mu.Lock()
	defer m.mu.Unlock()

	servers := n.replica.Servers()
	if n.joiner.removed.Load() {
		servers = nil
	}
	n.transport.KeepConnsTo(servers)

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
		if name, peer, err := peers.FromServer(s); err == nil && name != n.id.Self {
			ctx, stop := context.WithCancel(n.ctx)
			l := &link{
				Link:    failover.Link{Server: s, Node: name.Node, Answered: time.Now()},
				dials:   peers.NewDialWatch(peer),
				stop:    stop,
				wake:    make(chan struct{}, 1),
				recheck: true,
			}
			m.links[s.ID] = l
			n.spawn(func() { m.maintain(ctx, l, n.stream.NewSteadyPinger(ctx, name, peer.Addr, peers.ProbeTimeout)) })
			n.spawn(func() { l.dials.Run(ctx, n.stream, n.log) })
		}
	}

	n.stream.Reserve(2 * len(m.links)) // each pair of voters keeps one connection in each direction
	m.publishClientAddrs()
}

// publishClientAddrs updates m.clientAddrs from the links. Requires m.mu.
func (m *peerMonitor) publishClientAddrs() {
	var addrs []string
	for _, l := range m.links {
		if peers.CheckAddr(l.clientAddr, true) == nil {
			addrs = append(addrs, l.clientAddr)
		}
	}
	slices.Sort(addrs)
	if own := m.n.cfg.AdvertiseClientAddr; own != "" && len(addrs) > 0 {
		addrs = append(addrs, own)
	}

	list := strings.Join(addrs, " ")
	// Drop addresses from the end until the list fits. One address always does, so there is a space to cut at.
	for len(list) > wire.MaxAddrLen {
		list = list[:strings.LastIndexByte(list, ' ')]
	}
	m.clientAddrs.Store(&list)
}

// maintain pings one voter until ctx ends.
func (m *peerMonitor) maintain(ctx context.Context, l *link, pinger *transport.Pinger) {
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

// ping sends one ping and records the answer. A failure is not recorded: it shows in the age of l.Answered.
func (m *peerMonitor) ping(l *link, pinger *transport.Pinger) {
	req := pingRequest{State: true, Padding: fullPacket}
	if !m.awaitsDNS() {
		req.From = m.n.id.Self.ID()
	}
	if m.n.leading.Load() {
		req.Epoch = m.n.table.Epoch()
	}
	m.mu.Lock()
	req.Recheck = l.recheck
	l.recheck = false
	m.mu.Unlock()

	var resp pingResponse
	if err := pinger.Ping(req, &resp); err != nil {
		return
	}

	l.dials.Heard()
	m.record(l.ID, resp.State)
	m.mu.Lock()
	defer m.mu.Unlock()
	l.Answered = time.Now()
	l.Stranded = resp.Stranded
	l.Epoch = req.Epoch
	l.leading = resp.Leading
	if l.clientAddr != resp.ClientAddr {
		l.clientAddr = resp.ClientAddr
		m.publishClientAddrs()
	}
}

// awaitsDNS reports whether the peers may still resolve this node's name to its address from before a restart, which is
// what a ready delay allows for. Its pings then name no sender, so that the peers do not report it as undialable. The
// delay alone is no limit, because it never ends on a node that the leader cannot dial.
func (m *peerMonitor) awaitsDNS() bool {
	return time.Since(m.n.started) < dnsCacheTime && m.n.shutdown.inReadyDelay()
}

// unappliedLeader returns the voter that claims to lead in a term of which this node has applied no entry. claim is nil
// if there is none. Raft learns of a leader through the disk, so with a slow or hung one it could not redirect clients.
func (m *peerMonitor) unappliedLeader() (node string, claim *leaderClaim) {
	minTerm := max(m.n.replica.Term(), m.n.replica.Applier().Term()+1)

	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.links {
		if l.leading != nil && l.leading.Term >= minTerm && l.Works() {
			node = l.Node
			claim = l.leading
			minTerm = claim.Term
		}
	}
	return node, claim
}

// record keeps the state from a voter's answer to a ping or a probe.
func (m *peerMonitor) record(from raft.ServerID, state *quorum.State) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if l := m.links[from]; l != nil && state != nil {
		l.State = *state
		l.Reports = true
	}
}

// PingNow implements failover.PeerMonitor.
func (m *peerMonitor) PingNow() { m.testLinks(false) }

// testLinks pings all voters at once. With peersToo, each of them is asked to test its own links as well.
func (m *peerMonitor) testLinks(peersToo bool) {
	m.connect()

	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.links {
		l.recheck = l.recheck || peersToo
		select {
		case l.wake <- struct{}{}:
		default:
		}
	}
}

// answer responds to a peer's ping.
func (m *peerMonitor) answer(req pingRequest) pingResponse {
	m.pingedBy(req.From)
	if req.Recheck {
		m.PingNow()
	}

	resp := pingResponse{State: m.ownState(), ClientAddr: m.n.cfg.AdvertiseClientAddr}
	if req.Epoch != 0 {
		resp.Stranded = m.n.clients.Stranded(req.Epoch)
	}

	term := m.n.replica.Term() // read first, so that a deposed leader cannot claim its successor's term
	if m.n.Leading() {
		cfg := &m.n.cfg
		resp.Leading = &leaderClaim{
			Term: term, ClientAddr: cfg.AdvertiseClientAddr, AdminAddr: cfg.AdvertiseAdminAddr,
			HTTPAddr: cfg.AdvertiseHTTPAddr,
		}
	}
	return resp
}

// pingedBy records that a voter runs. A node that has never been able to dial it has no other proof of that.
func (m *peerMonitor) pingedBy(voter raft.ServerID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if l := m.links[voter]; l != nil {
		l.dials.Heard()
	}
}

func (m *peerMonitor) dialWatches() (watches []*peers.DialWatch) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.links {
		watches = append(watches, l.dials)
	}
	return watches
}

// Links implements failover.PeerMonitor.
func (m *peerMonitor) Links() (links []failover.Link) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.links {
		links = append(links, l.Link)
	}
	return links
}

// fsyncOf returns the latest fsync time that a voter has reported.
func (m *peerMonitor) fsyncOf(voter raft.ServerID) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if l := m.links[voter]; l != nil {
		return l.State.Fsync
	}
	return 0
}

// ownState returns what this node reports about itself in its answers to pings and probes.
func (m *peerMonitor) ownState() *quorum.State {
	n := m.n
	s := &quorum.State{
		Unready: n.Ready() != nil, Stopping: n.shutdown.requested.Load(), Commit: raftState{n}.CommitIndex(),
		Pause: n.handovers.Pause(), Links: map[string]quorum.Link{}, FilesMissing: n.replica.Files().AreMissing(),
	}
	s.Fsync, _ = n.store.LatestFsync()

	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.links {
		s.Links[l.Node] = quorum.Link{Silence: time.Since(l.Answered), Fsync: l.State.Fsync, Undialable: l.dials.Failure() != nil}
	}
	return s
}

// announceAttempts allows for the packet loss that may be the reason for a handover.
const announceAttempts = 3

// Announce tells the other voters of a handover, so that the event is shown whichever node an operator asks.
func (m *peerMonitor) Announce(text string) {
	for _, l := range m.Links() {
		name, peer, _ := peers.FromServer(l.Server) // the peer monitor has only valid addresses
		m.n.spawn(func() {
			ctx, cancel := context.WithCancel(m.n.ctx)
			defer cancel()
			pinger := m.n.stream.NewSteadyPinger(ctx, name, peer.Addr, peers.ProbeTimeout)
			for range announceAttempts {
				if pinger.Ping(pingRequest{Handover: text}, &pingResponse{}) == nil {
					return
				}
			}
		})
	}
}

// View implements quorum.Observer.
func (m *peerMonitor) View() quorum.View {
	m.connect()

	view := quorum.View{}
	if own, ok := m.n.replica.OwnServer(); ok && own.Suffrage == raft.Voter {
		view[m.n.cfg.NodeID] = m.ownState().Voter()
	}
	for _, l := range m.Links() {
		view[l.Node] = quorum.Voter{Problem: quorum.Unreachable}
		if l.Works() {
			view[l.Node] = l.State.Voter()
		}
	}
	return view
}

// StopDelayed implements quorum.Observer.
func (m *peerMonitor) StopDelayed() bool { return m.n.shutdown.delayed.Load() }

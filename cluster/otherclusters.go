package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/internal/datadir"
	"github.com/holdfast-lock/holdfast/internal/problem"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// staleDNSTime is twice the time for which Kubernetes caches a pod's address by default.
const staleDNSTime = time.Minute

// supersession records where a node found the cluster that superseded its own. It is the content of the marker file.
type supersession struct {
	Node    string    `json:"node"`
	Addr    string    `json:"addr"`
	Cluster string    `json:"cluster"` // as describeCluster returns it
	Found   time.Time `json:"found"`
}

// sighting is the answer of a peer that belongs to another cluster.
type sighting struct {
	peer   Peer
	answer transport.ProbeResponse
	// listsThisNode means that its cluster expects this node at this address. The two clusters then compete for the same
	// machines and clients. Otherwise an address has merely been reused.
	listsThisNode bool
}

func (s sighting) hasLeader() bool { return s.answer.LeaderID != "" }

// otherClusters applies the rule in the package's section "Other clusters" to the results of the probes.
type otherClusters struct {
	n *Node

	superseded atomic.Pointer[supersession] // nil unless the node has given way
	deciding   sync.Mutex                   // held while superseded and its file change

	mu        sync.Mutex
	sightings map[Peer]sighting // guarded by mu; from each peer's latest probe
}

func (o *otherClusters) markerPath() string {
	return filepath.Join(o.n.cfg.DataDir, datadir.Superseded)
}

// loadMarker keeps a node superseded after a restart. The other cluster may be down just then, and its locks still held.
func (o *otherClusters) loadMarker() {
	raw, err := os.ReadFile(o.markerPath())
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	marker := &supersession{Node: "a peer", Addr: "an unknown address", Cluster: "another cluster"}
	_ = json.Unmarshal(raw, marker) // the file counts even if it is unreadable
	o.superseded.Store(marker)
	o.n.stream.Isolate(true)
}

func (o *otherClusters) isSuperseded() bool { return o.superseded.Load() != nil }

// isRecovered reports whether this node is a cluster of one that has never served, as "holdfast recover" creates it.
func (o *otherClusters) isRecovered() bool {
	return o.n.hadState && o.isOnlyMember() && !o.n.clusterID().Known()
}

func (o *otherClusters) isOnlyMember() bool {
	servers := o.n.servers()
	return len(servers) == 1 && servers[0].ID == o.n.self
}

// isServing reports whether this node's cluster has a leader that serves clients, or had one a moment ago.
func (o *otherClusters) isServing() bool {
	n := o.n
	if _, claim := n.monitor.unappliedLeader(); claim != nil || n.leading.Load() {
		return true
	}
	// Contact alone may be with a leader that still probes for other clusters and does not serve. The replay ends only
	// after a Takeover.
	longestElection := max(leaderlessAfter, readyWithin*n.cfg.ElectionTimeout)
	return n.replay.check() && time.Since(n.lastContact(n.raft.Load())) < longestElection
}

// isOther reports whether an answer comes from another cluster. A node without an ID may be joining this one, unless it
// is recovered.
func (o *otherClusters) isOther(answer *transport.ProbeResponse) bool {
	own := o.n.clusterID()
	switch {
	case !own.Known() && !o.isRecovered():
		return false
	case answer.Recovered:
		return true
	}
	return answer.Cluster.Known() && answer.Cluster != own
}

// screen records whether a probe has reached another cluster, and if so turns its result into an error.
func (o *otherClusters) screen(ctx context.Context, res probeResult) probeResult {
	n := o.n
	answer := res.resp
	err := res.err
	if transport.IsOtherCluster(err) {
		answer, err = n.stream.Inquire(ctx, res.peer.ID, res.peer.Addr)
	}
	isOther := err == nil && o.isOther(&answer)
	listsThisNode := isOther && answer.Lists(n.cfg.NodeID, n.addr) && !o.isRehearsal(ctx)

	o.mu.Lock()
	defer o.mu.Unlock()
	if !isOther {
		delete(o.sightings, res.peer)
		return res
	}
	found := sighting{peer: res.peer, answer: answer, listsThisNode: listsThisNode}
	o.sightings[res.peer] = found
	return probeResult{peer: res.peer, other: &found, err: fmt.Errorf("it belongs to %s", describeCluster(&answer))}
}

// isRehearsal reports whether this node is recovered from a copy, and its original still runs at the address that it
// takes for its own.
func (o *otherClusters) isRehearsal(ctx context.Context) bool {
	if !o.isOnlyMember() {
		return false
	}
	n := o.n
	answer, err := n.stream.Inquire(ctx, n.cfg.NodeID, n.addr)
	return err == nil && answer.Server != n.id.Self
}

func describeCluster(answer *transport.ProbeResponse) string {
	if !answer.Cluster.Known() {
		return "a newly recovered cluster"
	}
	return "cluster ID " + answer.Cluster.String()
}

// seen returns the current sightings, sorted by node ID.
func (o *otherClusters) seen() []sighting {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.SortedFunc(maps.Values(o.sightings), func(a, b sighting) int { return strings.Compare(a.peer.ID, b.peer.ID) })
}

// conclude decides, after a round of probes to all peers, whether the node gives way or resumes.
func (o *otherClusters) conclude(round []probeResult) {
	o.mu.Lock()
	maps.DeleteFunc(o.sightings, func(p Peer, _ sighting) bool {
		return !slices.ContainsFunc(round, func(res probeResult) bool { return res.peer == p })
	})
	o.mu.Unlock()

	o.deciding.Lock()
	defer o.deciding.Unlock()
	var seen []sighting // not o.sightings, from which a concurrent round removes the peers that are too slow for it
	for _, res := range round {
		if res.other != nil {
			seen = append(seen, *res.other)
		}
	}
	competitor := slices.IndexFunc(seen, func(s sighting) bool { return s.listsThisNode && s.hasLeader() })
	ownLeaderAnswers := slices.ContainsFunc(round, func(res probeResult) bool { return res.err == nil && Role(res.resp.Role) == RoleLeader })
	switch marker := o.superseded.Load(); {
	case marker == nil && competitor >= 0 && !ownLeaderAnswers && !o.isServing():
		o.giveWay(seen[competitor])
	case marker != nil && len(seen) == 0 && o.wasMistaken(marker, round):
		o.resume()
	}

	for _, p := range o.problems() {
		if due, _ := o.n.warnings.Allow(p.Text); due {
			o.n.log.Error(p.Text)
		}
	}
}

// wasMistaken reports whether the peer that showed the other cluster soon answers as a node of this one: a stale DNS
// record had led to another installation with the same names. Later, that peer has more likely been started with its
// old data, and resuming would revive the cluster that a recovery has replaced.
func (o *otherClusters) wasMistaken(marker *supersession, round []probeResult) bool {
	own := o.n.clusterID()
	isRecent := time.Since(marker.Found).Abs() < staleDNSTime
	return own.Known() && isRecent && slices.ContainsFunc(round, func(res probeResult) bool {
		return res.err == nil && res.peer.ID == marker.Node && res.resp.Cluster == own
	})
}

func (o *otherClusters) giveWay(to sighting) {
	n := o.n
	marker := &supersession{Node: to.peer.ID, Addr: to.peer.Addr, Cluster: describeCluster(&to.answer), Found: time.Now().UTC().Truncate(time.Second)}
	o.superseded.Store(marker)
	n.stream.Isolate(true)

	raw, _ := json.Marshal(marker) // it has only strings and a time
	if err := n.store.WriteFile(datadir.Superseded, append(raw, '\n')); err != nil {
		n.log.Error("cannot mark the data directory as superseded; do not start the node with it again", "error", err)
	}
}

func (o *otherClusters) resume() {
	n := o.n
	if err := os.Remove(o.markerPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.warnings.Warn(n.log, "marker", "cannot resume", "error", err)
		return
	}
	o.superseded.Store(nil)
	n.stream.Isolate(false)
	n.log.Info("resuming: the peer that belonged to another cluster is a node of this one again")
}

// probeBeforeTakeover returns a channel that closes once a round of probes has found no competing cluster. It returns nil if the
// elected node may take over at once. Both competitors ask only after their election, so at least one sees the other.
func (o *otherClusters) probeBeforeTakeover() <-chan struct{} {
	n := o.n
	isNew := !n.hadState && !n.clusterID().Known() // it has just bootstrapped, with the consent of its peers
	if isNew || (o.isServing() && !o.isSuperseded()) {
		return nil
	}

	// Clients wait for the end of an outage, so a dead peer must not delay it for long. None waits for a recovered node.
	timeout := min(n.cfg.HeartbeatTimeout, probeTimeout)
	if !n.clusterID().Known() {
		timeout = n.cfg.PeerTimeout
	}
	term := n.term()
	cleared := make(chan struct{})
	n.spawn(func() {
		n.probes.allWithin(n.ctx, timeout)
		for o.isSuperseded() {
			if !sleep.For(n.ctx, memberPollInterval) || n.deposed(term) {
				return
			}
		}
		close(cleared)
	})
	return cleared
}

// yieldsClients reports whether clients should use the peers' cluster. They refuse endpoints that present different
// cluster IDs, so the node then presents none.
func (o *otherClusters) yieldsClients() bool {
	return o.isSuperseded() || (slices.ContainsFunc(o.seen(), sighting.hasLeader) && !o.isServing())
}

// problems describes this node's supersession or, without one, the peers of other clusters.
func (o *otherClusters) problems() (list []problem.Problem) {
	if own := o.ownProblem(); own != nil {
		return []problem.Problem{*own}
	}
	for _, s := range o.seen() {
		list = append(list, o.peerProblem(s))
	}
	return list
}

const seeTwoClusters = `see "Two clusters" in the manual`

// ownProblem returns nil unless the node is superseded.
func (o *otherClusters) ownProblem() *problem.Problem {
	marker := o.superseded.Load()
	if marker == nil {
		return nil
	}
	node := o.n.cfg.NodeID
	found := fmt.Sprintf("%s at %s belonged to %s, which had a leader at %s", marker.Node, marker.Addr, marker.Cluster, marker.Found.Format(time.RFC3339))
	otherwise := fmt.Sprintf("if that cluster is the mistake, stop all its nodes, delete %s and restart %s; %s", o.markerPath(), node, seeTwoClusters)

	if !o.n.clusterID().Known() {
		return &problem.Problem{Kind: problem.SecondCluster, Text: fmt.Sprintf(
			"node %s was recovered as a second cluster and serves no clients, because %s: if \"holdfast locks\" shows "+
				"that that cluster has the locks, start %s with the data directory that it last used there, or with an empty one; %s", node, found, node, otherwise)}
	}
	return &problem.Problem{Kind: problem.Outdated, Text: fmt.Sprintf(
		"node %s is outdated and serves no clients, because %s: stop %s and start it with an empty data directory, keeping the old one; %s",
		node, found, node, otherwise)}
}

func (o *otherClusters) peerProblem(s sighting) problem.Problem {
	found := fmt.Sprintf("node %s at %s belongs to %s", s.peer.ID, s.peer.Addr, describeCluster(&s.answer))
	switch {
	case !s.listsThisNode:
		return problem.Problem{Kind: problem.OtherCluster, Text: fmt.Sprintf(
			"%s, which does not list %s at %s: if that is a recovery of this cluster, %[2]s is outdated, so stop it; "+
				"otherwise correct --peers, or replace or remove %[4]s; %[5]s", found, o.n.cfg.NodeID, o.n.addr, s.peer.ID, seeTwoClusters)}
	case s.hasLeader():
		return problem.Problem{Kind: problem.SecondCluster, Text: fmt.Sprintf(
			"%s, whose leader %s can grant the same keys as this cluster: stop all nodes of one of the two; %s",
			found, serverid.NodeOf(raft.ServerID(s.answer.LeaderID)), seeTwoClusters)}
	case s.answer.Recovered:
		return problem.Problem{Kind: problem.SecondCluster, Text: fmt.Sprintf(
			"%s, and serves no clients: if \"holdfast locks\" shows that this cluster has the locks, "+
				"start that node with the data directory that it last used here, or with an empty one; %s",
			found, seeTwoClusters)}
	}
	return problem.Problem{Kind: problem.Outdated, Text: fmt.Sprintf(
		"%s, which has no leader: if its data is outdated, stop it and start it with an empty data directory, keeping the old one; %s",
		found, seeTwoClusters)}
}

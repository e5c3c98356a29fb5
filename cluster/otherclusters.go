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

	"github.com/holdfast-lock/holdfast/cluster/internal/giveway"
	"github.com/holdfast-lock/holdfast/cluster/internal/origin"
	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/internal/datadir"
	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// staleDNSTime is how long a name may still lead to its previous owner: twice the time for which Kubernetes caches a
// pod's address by default.
const staleDNSTime = time.Minute

// supersession records where a node found the cluster that superseded its own. It is the content of the marker file.
type supersession struct {
	Node    string    `json:"node"`
	Addr    string    `json:"addr"`
	Cluster string    `json:"cluster"` // as describeCluster returns it
	Found   time.Time `json:"found"`
}

// otherClusters keeps two clusters on the same machines from both serving. It finds other clusters in the results of the
// probes, and does what package giveway decides. See "Other clusters" in doc.go.
type otherClusters struct {
	n *Node

	superseded atomic.Pointer[supersession] // nil unless the node has given way
	deciding   sync.Mutex                   // held while superseded and its file change
	noGrants   atomic.Bool                  // see giveway.Node; true only during probeAsElected, while the lock table cannot change

	mu      sync.Mutex
	foreign map[peers.Peer]foreignPeer // guarded by mu; from each peer's latest probe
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
	return o.n.replica.HadState() && o.isOnlyMember() && !o.n.replica.ClusterID().Known()
}

func (o *otherClusters) isOnlyMember() bool {
	servers := o.n.replica.Servers()
	return len(servers) == 1 && servers[0].ID == o.n.replica.Self()
}

// isServing reports whether this node's cluster has a leader that serves clients, or had one a moment ago.
func (o *otherClusters) isServing() bool {
	n := o.n
	if _, claim := n.monitor.unappliedLeader(); claim != nil || n.leading.Load() {
		return true
	}

	// Contact alone may be with a leader that still probes for other clusters and does not serve. The replay ends only
	// after a Takeover.
	longestElection := max(leaderlessAfter, maxSilentTimeouts*n.cfg.ElectionTimeout)
	return n.replay.Check() && time.Since(n.replica.LastContact(n.replica.Raft())) < longestElection
}

// isOther reports whether an answer comes from another cluster. A node without a cluster ID, whether this one or the
// peer, may just be joining the other's cluster. A recovered node has no ID either, but is a cluster of its own.
func (o *otherClusters) isOther(answer *transport.ProbeResponse) bool {
	own := o.n.replica.ClusterID()
	switch {
	case !own.Known() && !o.isRecovered():
		return false
	case answer.Recovered:
		return true
	}
	return answer.Cluster.Known() && answer.Cluster != own
}

// detect records whether a probe has reached another cluster, and if so turns its result into an error.
func (o *otherClusters) detect(ctx context.Context, res peers.Result) probeResult {
	n := o.n
	answer := res.Resp
	err := res.Err
	if transport.IsOtherCluster(err) { // the handshake has failed, but a node of any cluster answers an inquiry
		answer, err = n.stream.Inquire(ctx, res.Peer.ID, res.Peer.Addr)
	}
	isOther := err == nil && o.isOther(&answer)
	listsThisNode := isOther && answer.Lists(n.cfg.NodeID, n.addr) && !o.isRehearsal(ctx)

	o.mu.Lock()
	defer o.mu.Unlock()
	if !isOther {
		delete(o.foreign, res.Peer)
		return probeResult{Result: res}
	}
	found := foreignPeer{peer: res.Peer, answer: answer, facts: giveway.Peer{
		Cluster:   origin.NewCluster(answer.Cluster, answer.Origin),
		HasLeader: answer.LeaderID != "",
		Members:   len(answer.Servers),
		ListsNode: listsThisNode,
	}}
	o.foreign[res.Peer] = found
	err = fmt.Errorf("it belongs to %s", describeCluster(&answer))
	return probeResult{Result: peers.Result{Peer: res.Peer, Err: err}, other: &found}
}

// isRehearsal reports whether this node is a trial recovery from a copy of a data directory. The original then still
// answers at this node's advertised address, so a cluster that lists that address means the original.
func (o *otherClusters) isRehearsal(ctx context.Context) bool {
	if !o.isOnlyMember() {
		return false
	}
	n := o.n
	answer, err := n.stream.Inquire(ctx, n.cfg.NodeID, n.addr)
	return err == nil && answer.Server != n.id.Self
}

// self describes this node to package giveway.
func (o *otherClusters) self() giveway.Node {
	return giveway.Node{
		Cluster:  origin.NewCluster(o.n.replica.ClusterID(), o.n.origin.Get()),
		Serving:  o.isServing(),
		Members:  len(o.n.replica.Servers()),
		NoGrants: o.noGrants.Load(),
	}
}

// foreignPeers returns the peers that belonged to another cluster at their latest probe, sorted by node ID.
func (o *otherClusters) foreignPeers() []foreignPeer {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.SortedFunc(maps.Values(o.foreign), func(a, b foreignPeer) int { return strings.Compare(a.peer.ID, b.peer.ID) })
}

// decide makes the node give way or resume, if a round of probes to all peers calls for that.
func (o *otherClusters) decide(round []probeResult) {
	// Forget the peers that are no longer probed.
	o.mu.Lock()
	maps.DeleteFunc(o.foreign, func(p peers.Peer, _ foreignPeer) bool {
		return !slices.ContainsFunc(round, func(res probeResult) bool { return res.Peer == p })
	})
	o.mu.Unlock()

	o.deciding.Lock()
	defer o.deciding.Unlock()

	// A follower that has just restarted does not count as serving yet, although its cluster may be.
	ownLeaderAnswers := slices.ContainsFunc(round, probeResult.isFromLeader)
	self := o.self()
	self.Serving = self.Serving || ownLeaderAnswers

	// Judge by this round alone. A concurrent round with a shorter timeout removes slow peers from o.foreign.
	var seen []foreignPeer
	for _, res := range round {
		if res.other != nil && !self.Ignores(res.other.facts) {
			seen = append(seen, *res.other)
		}
	}

	competitor := slices.IndexFunc(seen, func(p foreignPeer) bool { return self.GivesWayTo(p.facts) })
	switch marker := o.superseded.Load(); {
	case marker == nil && competitor >= 0:
		o.giveWay(seen[competitor])
	case marker != nil && len(seen) == 0 && o.wasStaleDNS(marker, round):
		o.resume()
	}

	for _, p := range o.problems() {
		if due, _ := o.n.warnings.Allow(p.Text); due {
			o.n.log.Error(p.Text)
		}
	}
}

// wasStaleDNS reports whether the node has given way by mistake, because a stale DNS record led to another installation
// with the same names. The evidence is that the same peer answers as a node of this cluster within staleDNSTime. After
// that, the peer has more likely been started with its old data, and resuming would revive the cluster that a recovery
// has replaced.
func (o *otherClusters) wasStaleDNS(marker *supersession, round []probeResult) bool {
	own := o.n.replica.ClusterID()
	isRecent := time.Since(marker.Found).Abs() < staleDNSTime
	return own.Known() && isRecent && slices.ContainsFunc(round, func(res probeResult) bool {
		return res.Err == nil && res.Peer.ID == marker.Node && res.Resp.Cluster == own
	})
}

// giveWay takes the node out of Raft, and marks its data directory so that it stays out after a restart.
func (o *otherClusters) giveWay(to foreignPeer) {
	n := o.n
	marker := &supersession{Node: to.peer.ID, Addr: to.peer.Addr, Cluster: describeCluster(&to.answer), Found: time.Now().UTC().Truncate(time.Second)}
	o.superseded.Store(marker)
	n.stream.Isolate(true)

	raw, _ := json.Marshal(marker) // it has only strings and a time
	if err := n.store.WriteFile(datadir.Superseded, append(raw, '\n')); err != nil {
		n.log.Error("cannot mark the data directory as superseded; do not start the node with it again", "error", err)
	}
}

// resume undoes giveWay. The node stays superseded if the marker cannot be deleted.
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

// probeBeforeTakeover starts a round of probes, and returns a channel that closes once the round is over and the node
// is not superseded. It returns nil if the elected node may take over at once. The leaders of two competing clusters
// each probe only after their election, so at least one sees the other.
func (o *otherClusters) probeBeforeTakeover() <-chan struct{} {
	n := o.n
	isNew := !n.replica.HadState() && !n.replica.ClusterID().Known() // it has just bootstrapped, with the consent of its peers
	if isNew || (o.isServing() && !o.isSuperseded()) {
		return nil
	}

	term := n.replica.Term()
	mayTakeOver := make(chan struct{})
	n.spawn(func() {
		o.probeAsElected()
		for o.isSuperseded() {
			if !sleep.For(n.ctx, memberPollInterval) || n.replica.Deposed(term) {
				return
			}
		}
		close(mayTakeOver)
	})
	return mayTakeOver
}

// probeAsElected runs the round of probes between an election and its Takeover.
func (o *otherClusters) probeAsElected() {
	n := o.n
	listsPeers := len(n.cfg.Peers) > 1
	if o.isOnlyMember() && listsPeers {
		// Raft replays the log only after the election. A barrier returns once all of it has been applied.
		err := n.replica.Wait(n.ctx, n.replica.Raft().Barrier(0))
		o.noGrants.Store(err == nil && n.table.Len() == 0)
	}

	// During an outage holders are waiting to renew, so a dead peer must not delay the Takeover for long. A blank node has
	// no holders, and a recovered one, which has no cluster ID yet, has no clients. Both can give slow peers more time.
	timeout := min(n.cfg.HeartbeatTimeout, peers.ProbeTimeout)
	if !n.replica.ClusterID().Known() || o.self().IsBlank() {
		timeout = n.cfg.PeerTimeout
	}
	n.discovery.probeAllWithin(n.ctx, timeout)

	// A concurrent round must not give way for lack of grants once the Takeover may begin. A cluster of one commits
	// without peers, so it would serve although it is superseded.
	o.deciding.Lock()
	defer o.deciding.Unlock()
	o.noGrants.Store(false)
}

// withholdsClusterID reports whether the node presents no cluster ID, so that clients can use the peers' cluster.
// Clients refuse a list of endpoints that present different cluster IDs.
func (o *otherClusters) withholdsClusterID() bool {
	if o.isSuperseded() {
		return true
	}
	return slices.ContainsFunc(o.foreignPeers(), func(p foreignPeer) bool { return o.self().LeavesClientsTo(p.facts) })
}

// problems describes this node's supersession or, without one, the peers of other clusters.
func (o *otherClusters) problems() (list []problem.Problem) {
	if own := o.ownProblem(); own != nil {
		return []problem.Problem{*own}
	}
	for _, other := range o.foreignPeers() {
		unrelated := o.self().IsUnrelatedTo(other.facts)
		list = append(list, other.problem(peers.Peer{ID: o.n.cfg.NodeID, Addr: o.n.addr}, unrelated))
	}
	return list
}

// ownProblem returns nil unless the node is superseded.
func (o *otherClusters) ownProblem() *problem.Problem {
	marker := o.superseded.Load()
	if marker == nil {
		return nil
	}

	node := o.n.cfg.NodeID
	found := fmt.Sprintf("%s at %s belonged to %s, which had a leader at %s", marker.Node, marker.Addr, marker.Cluster, marker.Found.Format(time.RFC3339))
	otherwise := `if that cluster is the mistake, stop all its nodes, and run "holdfast reinstate" on each superseded node; ` + seeTwoClusters

	if !o.n.replica.ClusterID().Known() {
		return &problem.Problem{Kind: problem.SecondCluster, Text: fmt.Sprintf(
			"node %s was recovered as a second cluster and serves no clients, because %s: if \"holdfast locks\" shows "+
				"that that cluster has the locks, start %s with the data directory that it last used there, or with an empty one; %s", node, found, node, otherwise)}
	}
	return &problem.Problem{Kind: problem.Outdated, Text: fmt.Sprintf(
		"node %s has given way and serves no clients, because %s: check with \"holdfast locks\" that that cluster has the locks; "+
			"if so, node %s is outdated and needs an empty data directory, but keep the old one; %s",
		node, found, node, otherwise)}
}

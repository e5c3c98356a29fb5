// Package quorum defines which voters a cluster can count on. A voter is useful if it is reachable and caught up, and
// its disk works. It could lead if it also reaches enough other useful voters to form a quorum.
//
// Planned stops, handovers, the status and the alerts all use this definition. It is advisory: Raft decides elections.
package quorum

import (
	"maps"
	"math/bits"
	"slices"
	"time"
)

const (
	// Interval is the time between two pings on the link from one voter to another.
	Interval = 500 * time.Millisecond
	// LinkTimeout is the silence after which a link counts as broken. It allows for two TCP retransmissions.
	LinkTimeout = Interval + 750*time.Millisecond
	// MaxFsync is the slowest fsync with which an election ends well within the default lease.
	MaxFsync = 500 * time.Millisecond
)

// State is what a voter says about itself. It is sent between nodes, so the JSON names must not change. The zero value
// stands for a voter that has not reported yet, and raises no objection.
type State struct {
	Unready  bool          `json:"unready,omitempty"`
	Stopping bool          `json:"stopping,omitempty"`
	Fsync    time.Duration `json:"fsync,omitempty"` // the latest
	Commit   uint64        `json:"commit,omitempty"`
	// FilesMissing means that the voter works, but would lose its data if it stopped.
	FilesMissing bool `json:"files_missing,omitempty"`
	// Pause is how much longer the voter should not be handed the leadership, having given it up.
	Pause time.Duration   `json:"pause,omitempty"`
	Links map[string]Link `json:"links,omitempty"` // by node ID
}

// Link is what a voter knows of another.
type Link struct {
	Silence time.Duration `json:"silence"` // since it last answered a ping that fills a packet
	Fsync   time.Duration `json:"fsync,omitempty"`
	// Undialable means that it runs, but new connections to it fail; see DialCheck.
	Undialable bool `json:"undialable,omitempty"`
}

// Problem says why a reachable voter is not useful, or returns "".
func (s State) Problem() string {
	switch {
	case s.Fsync > MaxFsync: // first, because it also makes a voter unready
		return "has a slow disk"
	case s.Unready:
		return "is not ready"
	}
	return ""
}

// QuorumFsync returns the slowest fsync in the fastest quorum that the voter could lead without the given node. ok is
// false if it has no such quorum with working disks. Only the voter's own links count, so the caller need not reach
// the rest of that quorum.
func (s State) QuorumFsync(voters int, without string) (slowest time.Duration, ok bool) {
	fsyncs := []time.Duration{0}
	for node, link := range s.Links {
		if node != without && link.Silence <= LinkTimeout {
			fsyncs = append(fsyncs, link.Fsync)
		}
	}
	slices.Sort(fsyncs)
	if len(fsyncs) <= voters/2 {
		return 0, false
	}
	slowest = max(s.Fsync, fsyncs[voters/2])
	return slowest, slowest <= MaxFsync
}

// Unreachable is the problem of a voter that does not answer.
const Unreachable = "is unreachable"

// Voter is one voter as a node sees it.
type Voter struct {
	Problem string // why it is not useful; empty if it is
	Links   map[string]Link
}

// UndialablePeers returns the number of running voters that this one cannot dial.
func (v Voter) UndialablePeers() (n int) {
	for _, link := range v.Links {
		if link.Undialable {
			n++
		}
	}
	return n
}

// Voter returns a reachable voter with this state. One without its files may still take over, but the cluster cannot
// count on it.
func (s State) Voter() Voter {
	if s.FilesMissing {
		return Voter{Problem: "has lost its files", Links: s.Links}
	}
	return Voter{Problem: s.Problem(), Links: s.Links}
}

// View holds all voters by node ID.
type View map[string]Voter

// Survives reports whether a voter could lead without the given nodes, over links that were silent for at most maxSilence.
func (v View) Survives(maxSilence time.Duration, without ...string) bool {
	reaches := func(from, to string) bool { return v[from].Links[to].Silence <= maxSilence }
	return v.survivesOver(reaches, without)
}

// reachesInElection reports whether an election can count on a link. Dials must work in both directions: the voter with
// the longer log refuses its vote to the other one, and so has to campaign itself.
func (v View) reachesInElection(from, to string) bool {
	link := v[from].Links[to]
	back := v[to].Links[from]
	return link.Silence <= LinkTimeout && !link.Undialable && !back.Undialable
}

func (v View) survivesOver(reaches func(from, to string) bool, without []string) bool {
	remains := func(node string) bool { return v[node].Problem == "" && !slices.Contains(without, node) }
	for leader := range v {
		reached := 0
		for node := range v {
			if remains(node) && reaches(leader, node) {
				reached++
			}
		}
		if remains(leader) && reached > len(v)/2 {
			return true
		}
	}
	return false
}

// Tolerated returns how many voters may fail, whichever they are. It is -1 if no voter could lead even now.
func (v View) Tolerated() int {
	if !v.Survives(LinkTimeout) {
		return -1
	}

	nodes := slices.Collect(maps.Keys(v))
	fatal := len(v)
	for set := range uint(1) << len(nodes) { // a cluster has at most nine members
		if bits.OnesCount(set) >= fatal {
			continue
		}
		var failed []string
		for i, node := range nodes {
			if set>>i&1 == 1 {
				failed = append(failed, node)
			}
		}
		if !v.survivesOver(v.reachesInElection, failed) {
			fatal = len(failed)
		}
	}
	return max(fatal-1, 0) // as long as no voter fails, the open connections are enough
}

// Problems describes the voters that are not useful and the broken links between the rest, except for the given nodes.
func (v View) Problems(except ...string) (problems []string) {
	nodes := slices.DeleteFunc(slices.Sorted(maps.Keys(v)), func(node string) bool { return slices.Contains(except, node) })
	for _, node := range nodes {
		if problem := v[node].Problem; problem != "" {
			problems = append(problems, node+" "+problem)
			continue
		}
		for _, peer := range nodes {
			switch link := v[node].Links[peer]; {
			case v[peer].Problem != "": // reported for that voter
			case link.Silence > LinkTimeout:
				problems = append(problems, node+" cannot reach "+peer)
			case link.Undialable:
				problems = append(problems, node+" cannot dial "+peer)
			}
		}
	}
	return problems
}

// Observer is what the admin server reads of a node.
type Observer interface {
	View() View
	StopDelayed() bool
}

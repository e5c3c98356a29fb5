package giveway

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"text/tabwriter"

	"github.com/holdfast-lock/holdfast/cluster/internal/origin"
)

var update = flag.Bool("update", false, "rewrite testdata/meetings.txt")

// subject is a cluster with the truth about it, which its record may lack.
type subject struct {
	origin.Cluster
	name   string
	source string // the cluster in which its locks were first granted
	traced bool   // release 0.8 has had no part in its descent
	single bool   // it has one member, and not three
	idle   bool   // it holds no grant
}

func formed(name string) subject {
	return subject{Cluster: origin.Cluster{ID: name, Origin: origin.Empty()}, name: name, source: name, traced: true}
}

func (s subject) descendant(step string, o origin.Origin) subject {
	name := s.name + "+" + step
	return subject{Cluster: origin.Cluster{ID: name, Origin: o}, name: name, source: s.source, traced: s.traced}
}

func (s subject) recovered() subject { return s.descendant("recover", s.Recovered()) }

func (s subject) restored() subject {
	return s.descendant("restore", origin.Empty().Merge(s.Inheritance()))
}

// unserved is a recovery before its first Takeover.
func (s subject) unserved() subject {
	s = s.descendant("recover(unserved)", s.Recovered())
	s.ID = ""
	return s
}

// byRelease returns the cluster as release 0.8 would have made it.
func (s subject) byRelease() subject {
	name := s.name + "(0.8)"
	return subject{Cluster: origin.Cluster{ID: name}, name: name, source: s.source}
}

func (s subject) alone() subject {
	s.name += ",single"
	s.single = true
	return s
}

func (s subject) withoutGrants() subject {
	s.name += ",idle"
	s.idle = true
	return s
}

func (s subject) members() int {
	if s.single || s.ID == "" {
		return 1
	}
	return 3
}

func subjects() []subject {
	p := formed("P")
	q := formed("Q")
	u := formed("U").byRelease()
	return []subject{
		p, p.unserved(), p.recovered(), p.restored(), p.recovered().restored(), p.recovered().byRelease(),
		q, q.recovered(),
		u, u.unserved(), u.recovered(), u.restored(), u.recovered().byRelease(),
		formed("V").byRelease(),
	}
}

// singleMeetings returns the pairs in which size or grants could matter. The first of each is production.
func singleMeetings() [][2]subject {
	p := formed("P")
	empty := formed("Q").withoutGrants()
	startedAlone := formed("Q").alone().withoutGrants()
	return [][2]subject{
		{p, startedAlone},
		{p.withoutGrants(), startedAlone},
		{p.recovered(), startedAlone},
		{p.byRelease(), startedAlone},
		{p, formed("Q").alone()},
		{p, formed("Q").byRelease().alone().withoutGrants()},
		{p.alone().withoutGrants(), startedAlone},

		// The mirror cases: a single production node beside three empty ones.
		{p.alone(), empty},
		{p.alone().withoutGrants(), empty},
		{p.recovered().alone().withoutGrants(), empty},
		{p.restored().alone().withoutGrants(), empty},
	}
}

type rule func(Node, Peer) bool

func releasedRule(n Node, p Peer) bool { return p.HasLeader && p.ListsNode && !n.Serving }

type state int

const (
	leaderless state = iota
	elected          // its leader probes before the Takeover
	serving
)

// view returns what a node of the cluster own sees of the other.
func view(own, other subject, ownState, otherState state, listed bool) (Node, Peer) {
	return Node{Cluster: own.Cluster, Serving: ownState == serving, Members: own.members(), NoGrants: own.idle},
		Peer{Cluster: other.Cluster, HasLeader: otherState != leaderless, Members: other.members(), ListsNode: listed}
}

// survivors returns which of two clusters that list each other stay in service.
func survivors(givesWay rule, a, b subject, stateA, stateB state) string {
	impossible := (a.ID == "" && stateA == serving) || (b.ID == "" && stateB == serving)
	aLeaves := givesWay(view(a, b, stateA, stateB, true))
	bLeaves := givesWay(view(b, a, stateB, stateA, true))
	switch {
	case impossible:
		return "-"
	case aLeaves && bLeaves:
		return "none"
	case aLeaves:
		return "B"
	case bLeaves:
		return "A"
	}
	return "both"
}

func TestMeetings(t *testing.T) {
	var table strings.Builder
	table.WriteString("# Which of two clusters that list each other stay in service: with release 0.8 / now.\n" +
		"# P and Q were formed empty. (0.8) marks a step of that release, which records no origin.\n" +
		"# A cluster that has served has three members unless it is single, and holds grants unless it is idle.\n" +
		"# \"together\" is the worst case, in which both have elected a leader before either has probed the other.\n")
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "A\tB\tA starts first\tB starts first\ttogether\tboth serve before they meet")
	var pairs [][2]subject
	all := subjects()
	for i, a := range all {
		for _, b := range all[i+1:] {
			pairs = append(pairs, [2]subject{a, b})
		}
	}
	for _, pair := range append(pairs, singleMeetings()...) {
		a, b := pair[0], pair[1]
		fmt.Fprintf(w, "%s\t%s", a.name, b.name)
		for _, s := range [][2]state{{serving, elected}, {elected, serving}, {elected, elected}, {serving, serving}} {
			fmt.Fprintf(w, "\t%s / %s", survivors(releasedRule, a, b, s[0], s[1]), survivors(Node.GivesWayTo, a, b, s[0], s[1]))
		}
		fmt.Fprintln(w)
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}

	const file = "testdata/meetings.txt"
	if *update {
		if err := os.WriteFile(file, []byte(table.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(file); err != nil || string(want) != table.String() {
		t.Errorf("the outcomes differ from %s (%v); run the test with -update, and review the difference", file, err)
	}
}

// The rule differs from that of release 0.8 only toward a cluster that cannot have this one's locks.
func TestEveryCombination(t *testing.T) {
	var all []subject
	for _, s := range subjects() {
		all = append(all, s, s.alone(), s.withoutGrants(), s.alone().withoutGrants())
	}
	for _, own := range all {
		for _, other := range all {
			if own.Cluster == other.Cluster {
				continue
			}
			// A recovery by release 0.8 has no record of its source. It stays, and its relatives give way to it.
			hasForgotten := own.ID == "P+recover(0.8)"
			stranger := other.traced && (own.source != other.source || hasForgotten)
			blank := own.name == "P,single,idle" || own.name == "Q,single,idle"

			for ownState := range serving + 1 {
				for otherState := range serving + 1 {
					for _, listed := range []bool{false, true} {
						displaced := blank && listed && other.members() > 1
						exempt := stranger && own.ID != "" && !displaced
						n, p := view(own, other, ownState, otherState, listed)
						if want := releasedRule(n, p) && !exempt; n.GivesWayTo(p) != want {
							t.Errorf("%+v gives way to %+v: want %v", n, p, want)
						}
						if want := otherState != leaderless && ownState != serving && !exempt; n.LeavesClientsTo(p) != want {
							t.Errorf("%+v leaves its clients to %+v: want %v", n, p, want)
						}
					}
				}
			}

			n, p := view(own, other, serving, leaderless, true)
			reverseNode, reversePeer := view(other, own, serving, leaderless, true)
			if stranger && !(n.IsUnrelatedTo(p) && reverseNode.IsUnrelatedTo(reversePeer)) {
				t.Errorf("one of %s and %s can call the other outdated", own.name, other.name)
			}
		}
	}
}

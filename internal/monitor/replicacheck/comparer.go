package replicacheck

import (
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// Advice follows the groups of a difference.
const Advice = `restart no node and transfer no leadership before you have read "Replicas differ" in the manual`

// Member identifies a replica. A node whose data was replaced has a new incarnation, and inherits no verdict.
type Member struct{ Node, Incarnation string }

// Report is what a member tells the others.
type Report struct {
	Incarnation string   `json:"incarnation"`
	Version     string   `json:"version"` // of the program
	Samples     []Sample `json:"samples"`
}

// Result is what a node knows about the replicas.
type Result struct {
	// Groups names the nodes with equal tables, as in "n1, n3 | n2". It is empty unless a member differs from this node.
	Groups string
	// LastAgreement is the latest time at which all members are known to have agreed, or zero.
	LastAgreement time.Time
	// Outvoted says which quorum has another table than this node, and is empty unless that is proven. See the package's
	// invariants.
	Outvoted string
}

// Round is a node's own part in one round of comparisons.
type Round struct {
	Self    Member
	Version string
	Samples []Sample
	Peers   []Member // the other members
	Voters  []Member // those of Peers that vote
	Leader  string   // for the log
}

// Comparer compares one node's samples with those of the other members. It is safe for concurrent use.
type Comparer struct {
	log *slog.Logger

	mu       sync.Mutex
	reports  map[Member]Report     // the answers since the last round
	verdicts map[Member]comparison // by peer: the newest comparison that has both the peer and this node
	allAgree bool                  // in the last round
	outvoted int                   // consecutive rounds in which a quorum has had another hash
	result   Result
}

// NewComparer returns a comparer that logs each change of its result.
func NewComparer(log *slog.Logger) *Comparer {
	return &Comparer{log: log, reports: map[Member]Report{}, verdicts: map[Member]comparison{}}
}

// Learn records a node's answer for the next round.
func (c *Comparer) Learn(node string, report Report) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reports[Member{node, report.Incarnation}] = report
}

// Result returns the result of the last round.
func (c *Comparer) Result() Result {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.result
}

// Compare ends a round. A peer that has not answered, or has no index in common with this node, keeps its verdict.
func (c *Comparer) Compare(r Round) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.updateVerdicts(r)
	c.updateOutvoted(r)
	clear(c.reports)

	// Each sample proves only that its table was intact when it was taken, so the oldest dates the agreement.
	var agreeing []Sample
	var difference comparison // the newest
	allAgree := len(r.Peers) > 0
	for _, peer := range r.Peers {
		verdict, compared := c.verdicts[peer]
		own := verdict.samples[r.Self]
		other := verdict.samples[peer]
		if compared && own.Hash == other.Hash {
			agreeing = append(agreeing, own, other)
			continue
		}

		allAgree = false
		if verdict.index > difference.index {
			difference = verdict
		}
	}

	groups := difference.groups(append([]Member{r.Self}, r.Peers...))
	changed := groups != c.result.Groups
	switch {
	case allAgree:
		oldest := slices.MinFunc(agreeing, func(a, b Sample) int { return a.Taken.Compare(b.Taken) })
		c.result.LastAgreement = oldest.Taken
		if !c.allAgree {
			c.log.Info("replicas agree", "index", oldest.Index, "leader", r.Leader)
		}
	case changed && groups != "":
		c.log.Error("replicas differ; "+Advice, "groups", groups, "index", difference.index, "leader", r.Leader,
			"last_agreement", formatAgreement(c.result.LastAgreement))
	case changed:
		c.log.Info("no member is known to differ any longer, but not all have been compared", "leader", r.Leader)
	}
	c.allAgree = allAgree
	c.result.Groups = groups
}

// updateVerdicts compares the reports, and forgets former members.
func (c *Comparer) updateVerdicts(r Round) {
	maps.DeleteFunc(c.verdicts, func(peer Member, _ comparison) bool { return !slices.Contains(r.Peers, peer) })

	for _, own := range r.Samples {
		next := comparison{own.Index, map[Member]Sample{r.Self: own}}
		for _, peer := range r.Peers {
			theirs := c.reports[peer].Samples
			i := slices.IndexFunc(theirs, func(s Sample) bool { return s.Index == own.Index })
			if i < 0 {
				continue
			}

			next.samples[peer] = theirs[i]
			// A restarted peer can be back at its snapshot. An agreement there does not end a later difference.
			if next.index >= c.verdicts[peer].index {
				c.verdicts[peer] = next
			}
		}
	}
}

func formatAgreement(t time.Time) string {
	if t.IsZero() {
		return "none"
	}
	return t.UTC().Format(time.RFC3339)
}

// comparison is the samples that members have taken at one index.
type comparison struct {
	index   uint64
	samples map[Member]Sample
}

// groups returns the text of Result.Groups. It is the same on every node that has the same samples, so that
// "holdfast status" prints it once.
func (c comparison) groups(members []Member) string {
	slices.SortFunc(members, func(a, b Member) int { return strings.Compare(a.Node, b.Node) })
	byHash := map[uint64][]string{}
	var missing []string
	for _, m := range members {
		if sample, ok := c.samples[m]; ok {
			byHash[sample.Hash] = append(byHash[sample.Hash], m.Node)
		} else {
			missing = append(missing, m.Node)
		}
	}
	if len(byHash) < 2 {
		return ""
	}

	var groups []string
	for _, nodes := range byHash {
		groups = append(groups, strings.Join(nodes, ", "))
	}
	slices.Sort(groups)
	text := strings.Join(groups, " | ")
	if len(missing) > 0 {
		text += "; not compared: " + strings.Join(slices.Compact(missing), ", ") // a node that is being replaced is two members
	}
	return text
}

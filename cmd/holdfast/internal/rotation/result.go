package rotation

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
)

// Outcome classifies a voter's turn. The values appear in JSON, so they must not change.
type Outcome string

// The outcomes.
const (
	Passed     Outcome = "passed"
	Failed     Outcome = "failed"
	HandedOver Outcome = "handed_over" // for slowness
	NotTested  Outcome = "not_tested"
)

// Voter is the result of one voter.
type Voter struct {
	Node      string   `json:"node"`
	Outcome   Outcome  `json:"outcome"`
	Reason    string   `json:"reason,omitempty"` // why it has failed, has handed over or was not tested
	Renewed   int      `json:"renewed"`          // grants, while it led
	Released  int      `json:"released"`
	Abandoned int      `json:"abandoned"` // their renewals have ended
	Unknown   int      `json:"unknown"`   // they were not waited for
	Warnings  []string `json:"warnings,omitempty"`

	unfit bool // see excludeUnfit
}

// servesAll reports whether every watched holder is known to reach the voter.
func (v *Voter) servesAll() bool { return v.Outcome == Passed && v.Unknown == 0 }

func (v *Voter) clientsTested() bool { return v.Outcome == Passed && v.Renewed+v.Released > 0 }

func (v *Voter) String() string {
	switch {
	case v.Outcome == NotTested && v.Reason != "":
		return v.Node + ": clients not tested, because " + v.Reason
	case v.Outcome == NotTested:
		return v.Node + " was not tested"
	case v.Outcome == Failed:
		return v.Node + " failed: " + v.Reason
	case v.Outcome == HandedOver:
		return fmt.Sprintf("%s handed over by itself; clients not tested (%s)", v.Node, v.Reason)
	case !v.clientsTested():
		return v.Node + " can lead; clients not tested, because no grant was seen renewing at equal intervals"
	}

	text := fmt.Sprintf("%s passed; grants renewed under it: %d, released: %d", v.Node, v.Renewed, v.Released)
	if v.Abandoned > 0 {
		text += fmt.Sprint(", no longer renewed: ", v.Abandoned)
	}
	if v.Unknown > 0 {
		text += fmt.Sprint(", not waited for: ", v.Unknown)
	}
	return text
}

// Result is the result of a rotation.
type Result struct {
	Cluster   string   `json:"cluster"`
	ClusterID string   `json:"cluster_id"`
	Voters    []*Voter `json:"voters"` // in the order of their turns
	Leader    string   `json:"leader"` // at the end; empty if unknown
}

// newResult puts the leader last.
func newResult(voters []adminclient.NodeStatus, leader string) *Result {
	res := &Result{Cluster: voters[0].Cluster, ClusterID: voters[0].ClusterID}
	for _, s := range voters {
		if s.Node != leader {
			res.Voters = append(res.Voters, &Voter{Node: s.Node, Outcome: NotTested})
		}
	}

	slices.SortFunc(res.Voters, func(a, b *Voter) int { return cmp.Compare(a.Node, b.Node) })
	res.Voters = append(res.Voters, &Voter{Node: leader, Outcome: NotTested})
	return res
}

// Failure returns the voter that has failed, or nil.
func (r *Result) Failure() *Voter {
	for _, v := range r.Voters {
		if v.Outcome == Failed {
			return v
		}
	}
	return nil
}

// String sums up the result.
func (r *Result) String() string {
	var parts []string
	list := func(label string, matches func(*Voter) bool) {
		var nodes []string
		for _, v := range r.Voters {
			if matches(v) {
				nodes = append(nodes, v.Node)
			}
		}
		if len(nodes) > 0 {
			parts = append(parts, label+strings.Join(nodes, ", "))
		}
	}

	list("failed: ", func(v *Voter) bool { return v.Outcome == Failed })
	list("passed: ", (*Voter).clientsTested)
	list("clients not tested: ", func(v *Voter) bool { return v.Outcome != Failed && !v.clientsTested() })
	return strings.Join(parts, "; ") + "; the leader is " + cmp.Or(r.Leader, "unknown")
}

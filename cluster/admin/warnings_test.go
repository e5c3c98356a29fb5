package admin

import (
	"fmt"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

func TestQuorumProblemsComeBeforeOtherWarnings(t *testing.T) {
	for _, c := range []struct{ voters, down int }{{1, 0}, {3, 0}, {3, 1}, {3, 2}, {5, 1}, {5, 2}} {
		var o adminapi.Overview
		o.Status.Leader.Node = "n0"
		for i := range c.voters {
			m := adminapi.MemberState{Member: adminapi.Member{Node: fmt.Sprint("n", i), Voter: true}}
			if i >= c.voters-c.down {
				m.Problem = "unreachable"
			}
			o.Members.Members = append(o.Members.Members, m)
		}
		plain := assessHealth(o, nil)
		want := adminapi.Health{Level: plain.Level, Title: plain.Title, Text: plain.Text + " Renew it."}
		if c.down == 0 {
			want = adminapi.Health{Level: "warn", Title: "Expiry", Text: "Renew it. n0 is the leader. " + plain.Text}
		}
		if got := withWarnings(plain, warning{title: "None"}, warning{"Expiry", []string{"renew it"}}); got != want {
			t.Errorf("%d of %d voters down: got %q, want %q", c.down, c.voters, got, want)
		}
	}
}

func TestTitleAgreesWithTheLeadersRow(t *testing.T) {
	for _, voters := range []int{3, 5} {
		for unreachable, want := range []string{"n2 cannot connect to n0, the last known leader", "n0 is the leader"} {
			var o adminapi.Overview
			o.Status.Node = "n2"
			o.Status.Leader.Node = "n0"
			for i := range voters {
				member := adminapi.Member{Node: fmt.Sprint("n", i), Voter: true}
				o.Members.Members = append(o.Members.Members, adminapi.MemberState{Member: member})
			}
			o.Members.Members[unreachable].Problem = "certificate has expired"
			if got := assessHealth(o, nil); got.Title != want || got.Level != "warn" {
				t.Errorf("n%d of %d voters is unreachable: got %q, want %q", unreachable, voters, got, want)
			}
		}
	}
}

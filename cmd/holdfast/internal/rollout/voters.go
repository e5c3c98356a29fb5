package rollout

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

// countVoters returns the number of voters, and a description of each that cannot help to commit.
func countVoters(members []adminapi.MemberState) (voters int, problems []string) {
	for _, m := range members {
		if !m.Voter {
			continue
		}
		voters++
		switch node := escape.Text(m.Node); {
		case m.Problem != "":
			problems = append(problems, node+" is unreachable")
		case m.Role != adminapi.RoleLeader && m.Role != adminapi.RoleFollower:
			problems = append(problems, node+" follows no leader")
		case m.Lag > adminapi.MaxLag:
			problems = append(problems, node+" is catching up")
		}
	}
	return voters, problems
}

// CheckVoters returns nil if there are exactly want voters and all are healthy.
func CheckVoters(members []adminapi.MemberState, want int) error {
	voters, problems := countVoters(members)
	if voters == want && len(problems) == 0 {
		return nil
	}
	tolerated := max(0, voters-len(problems)-quorum(voters))
	if voters != want {
		problems = slices.Insert(problems, 0, fmt.Sprintf("the number of voters is %d instead of %d", voters, want))
	}
	return fmt.Errorf("%s; failures that the cluster tolerates: %d, expected: %d; see holdfast member list",
		strings.Join(problems, ", "), tolerated, want-quorum(want))
}

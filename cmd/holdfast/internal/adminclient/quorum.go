package adminclient

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

// quorumDelay is how long a node may take to confirm a problem.
const quorumDelay = 1500 * time.Millisecond

// AddQuorum fills in the Quorum of the leader, or else of one node that follows it.
func (c *Client) AddQuorum(ctx context.Context, statuses []NodeStatus, timeout time.Duration) {
	s := leaderOf(statuses)
	if i := slices.IndexFunc(statuses, NodeStatus.HasLeader); s == nil && i >= 0 {
		s = &statuses[i]
	}
	if s == nil {
		return
	}
	ctx, cancel := withResponseTimeout(ctx, timeout+quorumDelay)
	defer cancel()
	if q := new(adminapi.Quorum); c.getJSON(ctx, s.Endpoint, "/v1/quorum", nil, q) == nil {
		s.Quorum = q
	}
}

// QuorumProblem describes the problems that AddQuorum has found, or returns "".
func QuorumProblem(statuses []NodeStatus) string {
	for _, s := range statuses {
		if q := s.Quorum; q != nil && len(q.Problems) > 0 {
			return fmt.Sprintf("%s; failures that the cluster tolerates: %d", escape.Text(strings.Join(q.Problems, ", ")), max(q.Tolerated, 0))
		}
	}
	return ""
}

package rotation

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/warnings"
	"github.com/holdfast-lock/holdfast/internal/monitor/drift"
)

// excludeUnfit sets the result of each voter whose settings would turn away requests that the leader serves. Such a
// voter never gets the leadership. It fails only if such requests are known to be made.
func (r *rotation) excludeUnfit(ctx context.Context, voters []*Voter, statuses []adminclient.NodeStatus) {
	leader := statusOf(statuses, r.sample.Leader)
	for _, v := range voters {
		own := statusOf(statuses, v.Node).Settings
		var reasons []string

		if own["http-addr"] == drift.Unset && leader.Settings["http-addr"] == "set" {
			reason := "it lacks the --http-addr of " + leader.Node
			if r.Admin.HasServedHTTP(ctx, leader.Endpoint, warnings.Timeout) {
				v.Outcome = Failed
				reason += ", which has served locks over HTTP"
			}
			reasons = append(reasons, reason)
		}

		limit, _ := time.ParseDuration(own["max-lease"]) // 0 if the request for the settings has failed
		leadersLimit, _ := time.ParseDuration(leader.Settings["max-lease"])
		if limit > 0 && limit < leadersLimit {
			reason := fmt.Sprintf("its --max-lease of %v is lower than that of %s", limit, leader.Node)
			if g := r.sample.LeaseAbove(limit); g != nil {
				v.Outcome = Failed
				reason += fmt.Sprintf(" and than the lease of %v", g)
			}
			reasons = append(reasons, reason)
		}

		if len(reasons) > 0 {
			v.unfit = true
			v.Reason = strings.Join(reasons, "; ") + "; give all nodes the same settings"
		}
	}
}

// statusOf returns the zero value if the node is not listed.
func statusOf(statuses []adminclient.NodeStatus, node string) adminclient.NodeStatus {
	i := slices.IndexFunc(statuses, func(s adminclient.NodeStatus) bool { return s.Node == node })
	if i < 0 {
		return adminclient.NodeStatus{}
	}
	return statuses[i]
}

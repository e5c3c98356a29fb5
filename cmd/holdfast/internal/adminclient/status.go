package adminclient

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/monitor/drift"
	"github.com/holdfast-lock/holdfast/internal/redact"
)

// NodeStatus is one node's status, or the error from fetching it.
type NodeStatus struct {
	Endpoint string `json:"-"`       // from --admin-endpoints, for requests; it may have a proxy's password
	Address  string `json:"address"` // Endpoint with the password masked, for output
	Error    string `json:"error,omitempty"`
	*adminapi.Status

	// Member is what another node reports about a member whose own status is unknown.
	Member *adminapi.MemberState `json:"member,omitempty"`

	// Settings are the node's own values of the settings that must agree.
	Settings drift.Settings `json:"-"`

	// Differences are the settings on which the node has found the members to disagree.
	Differences []drift.Difference `json:"differences,omitempty"`

	// Quorum is set for at most one node.
	Quorum *adminapi.Quorum `json:"quorum,omitempty"`

	Refused bool `json:"-"` // Error is a refusal, not an outage
}

// failedStatus returns the status of a node that cannot be used.
func failedStatus(addr string, err error) NodeStatus {
	if errors.Is(err, ErrRefused) {
		return NodeStatus{Endpoint: addr, Address: redact.URL(addr), Error: err.Error(), Refused: true}
	}
	return NodeStatus{Endpoint: addr, Address: redact.URL(addr), Error: err.Error() + impliedPortHint(addr)}
}

// Responded reports whether the node's status is known.
func (s NodeStatus) Responded() bool { return s.Status != nil }

// IsLeader reports whether the node is the leader and serves clients.
func (s NodeStatus) IsLeader() bool {
	return s.Status != nil && s.Role == adminapi.RoleLeader
}

// HasLeader reports whether the node is the leader or a ready follower of one.
func (s NodeStatus) HasLeader() bool {
	return s.IsLeader() || (s.Status != nil && s.Ready && s.Leader.Node != "")
}

// isOutsider reports whether the node was removed or has yet to join. It can neither forward a change nor relay a read.
func (s NodeStatus) isOutsider() bool {
	return s.Role == adminapi.RoleRemoved || s.Role == adminapi.RoleForming
}

// errNoLeader explains why none of the nodes, which have all responded, leads to a leader.
func errNoLeader(nodes []NodeStatus) error {
	if slices.ContainsFunc(nodes, func(s NodeStatus) bool { return !s.isOutsider() }) {
		return Errorf(ErrUnavailable, "the cluster has no leader")
	}
	return Errorf(ErrUnavailable, "no member responds at --admin-endpoints, so run the command on a member; %s is not ready: %s",
		nodes[0].Node, escape.Text(nodes[0].NotReady))
}

// NotReadyVoter returns why a node is not a ready voter, or "".
func (s NodeStatus) NotReadyVoter() string {
	isSelf := func(m adminapi.Member) bool { return m.Voter && m.Incarnation == s.Incarnation }
	switch {
	case !s.Responded():
		return s.Error
	case !s.Ready:
		return s.NotReady
	case !slices.ContainsFunc(s.Members, isSelf):
		return "it is not a voter yet"
	}
	return ""
}

// CheckHasLeader returns nil if a node is the leader or follows one.
func CheckHasLeader(statuses []NodeStatus) error {
	if slices.ContainsFunc(statuses, NodeStatus.HasLeader) {
		return nil
	}
	if OnlyRefusals(statuses) {
		return errNoUsableNode(statuses)
	}
	return Errorf(ErrUnavailable, "no reachable node is the leader or follows one")
}

// Statuses returns the status of every node in --admin-endpoints, or why it cannot be used.
func (c *Client) Statuses(ctx context.Context, timeout time.Duration) []NodeStatus {
	statuses := c.fetchStatuses(ctx, c.Endpoints, timeout)
	c.exclude(ctx, statuses)
	return statuses
}

// UsableNodes returns the reachable nodes of the target cluster. There is at least one unless it fails.
func (c *Client) UsableNodes(ctx context.Context) ([]NodeStatus, error) {
	statuses := c.pollUntilLeader(ctx, c.Endpoints, func(s NodeStatus) bool { return c.checkIdentity(s) == nil })
	c.exclude(ctx, statuses)
	if !slices.ContainsFunc(statuses, NodeStatus.Responded) {
		err := errNoUsableNode(statuses)
		if !errors.Is(err, ErrRefused) && c.ClientEndpoints != "" {
			err = Errorf(ErrUnavailable, "%v; %s applies only to lock commands, so set HOLDFAST_ADMIN_ENDPOINTS too", err, envEndpoints)
		}
		return nil, err
	}
	statuses = slices.DeleteFunc(statuses, func(s NodeStatus) bool { return !s.Responded() })
	return statuses, CheckOneCluster(statuses)
}

// fetchStatuses queries all nodes concurrently and returns the results in the order of admins.
func (c *Client) fetchStatuses(ctx context.Context, admins []string, timeout time.Duration) []NodeStatus {
	return c.streamStatuses(ctx, admins, timeout, func(NodeStatus) {})
}

// streamStatuses is fetchStatuses with a callback for each status as it arrives.
func (c *Client) streamStatuses(ctx context.Context, admins []string, timeout time.Duration, onStatus func(NodeStatus)) []NodeStatus {
	statuses := make([]NodeStatus, len(admins))
	var wg sync.WaitGroup
	for i, addr := range admins {
		wg.Go(func() {
			ctx, cancel := withResponseTimeout(ctx, timeout)
			defer cancel()
			st := new(adminapi.Status)
			if err := c.getJSON(ctx, addr, "/v1/status", nil, st); err != nil {
				statuses[i] = failedStatus(addr, err)
				return
			}
			statuses[i] = NodeStatus{Endpoint: addr, Address: redact.URL(addr), Status: st}
			onStatus(statuses[i])
		})
	}
	wg.Wait()
	return statuses
}

// OnlyRefusals reports whether at least one node refused and all others are unreachable.
func OnlyRefusals(statuses []NodeStatus) bool {
	return !slices.ContainsFunc(statuses, NodeStatus.Responded) &&
		slices.ContainsFunc(statuses, func(s NodeStatus) bool { return s.Refused })
}

// errNoUsableNode explains why none of the nodes can be used, listing each cause once. A refusal takes
// precedence over nodes that are unreachable, because it remains when they return.
func errNoUsableNode(statuses []NodeStatus) error {
	refused := OnlyRefusals(statuses)
	var causes []string
	addrs := make(map[string][]string)
	for _, s := range statuses {
		if s.Refused != refused {
			continue
		}
		if addrs[s.Error] == nil {
			causes = append(causes, s.Error)
		}
		addrs[s.Error] = append(addrs[s.Error], s.Address)
	}
	for i, cause := range causes {
		causes[i] = strings.Join(addrs[cause], ", ") + ": " + cause
	}
	if refused {
		return Errorf(ErrRefused, "%s", strings.Join(causes, "; "))
	}
	return Errorf(ErrUnavailable, "no node is reachable at --admin-endpoints: %s", strings.Join(causes, "; "))
}

// pollUntilLeader fetches the status of all nodes. Once a wanted node reports that it is the leader, the
// rest get only a short grace period, so that a hung node does not delay the command.
func (c *Client) pollUntilLeader(ctx context.Context, admins []string, wanted func(NodeStatus) bool) []NodeStatus {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return c.streamStatuses(ctx, admins, statusTimeout, func(s NodeStatus) {
		if s.IsLeader() && wanted(s) {
			time.AfterFunc(RetryInterval, cancel)
		}
	})
}

// leaderOf returns the leader, or nil. If two nodes claim leadership, the higher term wins: a partitioned
// leader takes a moment to step down.
func leaderOf(statuses []NodeStatus) (leader *NodeStatus) {
	for i, s := range statuses {
		if s.IsLeader() && (leader == nil || s.Term > leader.Term) {
			leader = &statuses[i]
		}
	}
	return leader
}

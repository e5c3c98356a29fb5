package warnings

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/rollout"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/monitor/drift"
)

const (
	// Timeout is for one node's response.
	Timeout   = 3 * time.Second
	minVoters = 3
)

// CheckFailover completes the statuses and returns their warnings. The error is nil if there are enough voters, all are
// among the statuses and ready, and no warning is Blocking.
func CheckFailover(ctx context.Context, o *adminclient.Client, statuses []adminclient.NodeStatus) ([]Warning, error) {
	o.AddQuorum(ctx, statuses, Timeout)
	o.AddSettings(ctx, statuses, Timeout)
	addRecentDifferences(statuses)
	found := Of(statuses)

	for _, s := range statuses {
		if err := checkReady(ctx, o, s); err != nil {
			return found, err
		}
	}
	return found, cmp.Or(checkVoters(ctx, o, statuses), firstBlocking(found))
}

// addRecentDifferences compares the settings now. The nodes report a difference only once it has lasted, but a failover
// in the middle of a change is just as harmful.
func addRecentDifferences(statuses []adminclient.NodeStatus) {
	byNode := map[string]drift.Settings{}
	for _, s := range statuses {
		if s.Responded() {
			byNode[s.Node] = s.Settings
		}
	}

	recent := drift.Compare(byNode)
	for i := range statuses {
		statuses[i].Differences = slices.Concat(recent, statuses[i].Differences)
	}
}

func checkReady(ctx context.Context, o *adminclient.Client, s adminclient.NodeStatus) error {
	switch {
	case !s.Responded():
		return fmt.Errorf("read the status at %s (--admin-endpoints): %s", s.Address, s.Error)
	case !s.Ready:
		return fmt.Errorf("%s is not ready: %s", s.Node, s.NotReady)
	}

	ready, _, err := o.Ready(ctx, s.Endpoint, Timeout)
	if err == nil && !ready {
		return fmt.Errorf("%s is not ready: see /readyz?verbose at %s", s.Node, s.Address)
	}
	return err
}

func checkVoters(ctx context.Context, o *adminclient.Client, statuses []adminclient.NodeStatus) error {
	members, err := o.Members(ctx)
	if err != nil {
		return err
	}

	voters := slices.DeleteFunc(members.Members, func(m adminapi.MemberState) bool { return !m.Voter })
	if len(voters) < minVoters {
		return fmt.Errorf("the number of voters is %d, and it takes %d to tolerate a failure: see holdfast member list", len(voters), minVoters)
	}
	for _, m := range voters {
		if !slices.ContainsFunc(statuses, func(s adminclient.NodeStatus) bool { return s.Node == m.Node }) {
			return fmt.Errorf("the status of voter %s is unknown: add it to --admin-endpoints", m.Node)
		}
	}
	return rollout.CheckVoters(voters, len(voters))
}

func firstBlocking(found []Warning) error {
	for _, w := range found {
		if w.Level == Blocking {
			return errors.New(w.Text)
		}
	}
	return nil
}

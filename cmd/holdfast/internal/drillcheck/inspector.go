// Package drillcheck answers a drill's questions from the admin API. It only reads.
package drillcheck

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/admin"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/rollout"
	"github.com/holdfast-lock/holdfast/internal/history"
)

const (
	timeout     = 3 * time.Second // for one node's response
	minVoters   = 3
	maxExpiries = 100 * adminclient.PageRows
)

// Inspector implements drill.Inspector.
type Inspector struct {
	Admin *adminclient.Client
	Nodes int // how many the drill observes
}

// statuses returns the status at each admin address. It fails if one leads to another cluster than the drill's, as
// the addresses in a forgotten environment variable do.
func (in Inspector) statuses(ctx context.Context, clusterID string) ([]adminclient.NodeStatus, error) {
	statuses := in.Admin.Statuses(ctx, timeout)
	for _, s := range statuses {
		if s.Responded() && clusterID != "" && s.ClusterID != clusterID {
			return nil, fmt.Errorf("%s is not in the cluster of --nodes: correct --admin-endpoints (HOLDFAST_ADMIN_ENDPOINTS)", s.Address)
		}
	}
	return statuses, nil
}

// CheckFailover returns nil if there are enough voters, all are ready, and none reports a problem.
func (in Inspector) CheckFailover(ctx context.Context, clusterID string) error {
	statuses, err := in.statuses(ctx, clusterID)
	if err != nil {
		return err
	}
	for _, s := range statuses {
		if err := in.checkNode(ctx, s); err != nil {
			return err
		}
	}
	members, err := in.Admin.Members(ctx)
	if err != nil {
		return err
	}
	if err := in.checkVoters(members.Members, statuses); err != nil {
		return err
	}
	in.Admin.AddQuorum(ctx, statuses, timeout)
	if problem := adminclient.QuorumProblem(statuses); problem != "" {
		return errors.New(problem)
	}
	return nil
}

func (in Inspector) checkNode(ctx context.Context, s adminclient.NodeStatus) error {
	switch {
	case !s.Responded():
		return fmt.Errorf("read the status at %s (--admin-endpoints): %s", s.Address, s.Error)
	case !s.Ready:
		return fmt.Errorf("%s is not ready: %s", s.Node, s.NotReady)
	case len(s.Problems) > 0: // of any kind, also one that only a later release knows
		return errors.New(s.Problems[0].Text)
	case len(s.RejectedFiles) > 0: // the node may be unable to start with them
		return errors.New(strings.Join(secure.RejectionWarnings(s.RejectedFiles), "; "))
	}
	for _, c := range s.CertificatesDue { // open connections hide an expiry until the next restart
		if c.Kind == secure.KindNode && c.ExpiresAt.Before(time.Now()) {
			return fmt.Errorf("a certificate of %s has expired: renew it", c.Node)
		}
	}
	ready, _, err := in.Admin.Ready(ctx, s.Address, timeout)
	if err == nil && !ready {
		return fmt.Errorf("%s is not ready: see /readyz?verbose at %s", s.Node, s.Address)
	}
	return err
}

func (in Inspector) checkVoters(members []admin.MemberState, statuses []adminclient.NodeStatus) error {
	voters := slices.DeleteFunc(members, func(m admin.MemberState) bool { return !m.Voter })
	if len(voters) < minVoters {
		return fmt.Errorf("the number of voters is %d, and it takes %d to tolerate a failure: see holdfast member list", len(voters), minVoters)
	}
	if len(voters) > in.Nodes {
		return fmt.Errorf("the cluster has %d voters: list them all in --nodes", len(voters))
	}
	for _, m := range voters {
		if !slices.ContainsFunc(statuses, func(s adminclient.NodeStatus) bool { return s.Node == m.Node }) {
			return fmt.Errorf("the status of voter %s is unknown: add it to --admin-endpoints", m.Node)
		}
	}
	return rollout.CheckVoters(voters, len(voters))
}

// OtherGrants counts the grants on keys without the prefix own.
func (in Inspector) OtherGrants(ctx context.Context, clusterID, own string) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*timeout)
	defer cancel()
	// The drill's grants are read first, so that one that expires in between is not taken for another client's.
	owned, err := in.Admin.Locks(ctx, adminclient.Query{Prefix: own, Limit: 1})
	if err != nil {
		return 0, err
	}
	// Unlike a list of locks, a status counts the keys that the caller may not see.
	statuses, err := in.statuses(ctx, clusterID)
	others := 0
	for _, s := range statuses {
		if s.Responded() && (s.IsLeader() || !slices.ContainsFunc(statuses, adminclient.NodeStatus.IsLeader)) {
			others = max(others, s.Grants-owned.Total)
		}
	}
	return others, err
}

// OtherExpiries counts the grants on keys without the prefix own that have expired. With an error, there may be more.
func (in Inspector) OtherExpiries(ctx context.Context, own string, since time.Time) (count int, err error) {
	list, err := in.Admin.History(ctx, adminclient.Query{Since: since, Ended: history.Expired, Limit: maxExpiries})
	for _, row := range list.Rows {
		if !strings.HasPrefix(row.Key, own) {
			count++
		}
	}
	hasGap := slices.ContainsFunc(list.Gaps, func(g history.Gap) bool { return g.To.After(since) })
	switch {
	case err != nil:
		return count, fmt.Errorf("read the history: %w", err)
	case !slices.Contains(in.Admin.Scope(ctx).Query, ""):
		return count, errors.New("this identity may not query all keys")
	case hasGap || list.Stale || list.Next != "":
		return count, fmt.Errorf("the history from %s is incomplete", list.Node)
	}
	return count, nil
}

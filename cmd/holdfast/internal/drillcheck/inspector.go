// Package drillcheck answers a drill's questions from the admin API. It only reads.
package drillcheck

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/warnings"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/history"
)

const maxExpiries = 100 * adminclient.PageRows

// Inspector tells a drill what the client ports do not show. In its methods, own is the prefix of the drill's keys, and
// clusterID is what the client ports tell, or empty if they tell none.
type Inspector struct {
	Admin *adminclient.Client
	Nodes int // how many the drill observes
}

// statuses returns the status at each admin address. It fails if one leads to another cluster than the drill's, as
// the addresses in a forgotten environment variable do.
func (in Inspector) statuses(ctx context.Context, clusterID string) ([]adminclient.NodeStatus, error) {
	statuses := in.Admin.Statuses(ctx, warnings.Timeout)
	for _, s := range statuses {
		if s.Responded() && clusterID != "" && s.ClusterID != clusterID {
			return nil, fmt.Errorf("%s is not in the cluster of --nodes: correct --admin-endpoints (HOLDFAST_ADMIN_ENDPOINTS)", s.Address)
		}
	}
	return statuses, nil
}

// CheckAccess returns an error if the admin port refuses to list locks. A drill could then not watch other clients' jobs.
// Any other failure is left to CheckFailover.
func (in Inspector) CheckAccess(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*warnings.Timeout)
	defer cancel()
	_, err := in.Admin.Locks(ctx, adminclient.Query{Limit: 1})
	if errors.Is(err, adminclient.ErrForbidden) {
		return err
	}
	return nil
}

// CheckFailover returns nil if the drill observes all voters, and a failover is safe.
func (in Inspector) CheckFailover(ctx context.Context, clusterID string) error {
	statuses, err := in.statuses(ctx, clusterID)
	if err != nil {
		return err
	}

	for _, s := range statuses {
		if !s.IsLeader() {
			continue
		}
		voters := slices.DeleteFunc(slices.Clone(s.Members), func(m adminapi.Member) bool { return !m.Voter })
		if len(voters) > in.Nodes {
			return fmt.Errorf("the cluster has %d voters: list them all in --nodes", len(voters))
		}
	}

	_, err = warnings.CheckFailover(ctx, in.Admin, statuses)
	return err
}

// OtherGrants counts the grants on keys without the prefix own, or all grants if the caller may list none.
func (in Inspector) OtherGrants(ctx context.Context, clusterID, own string) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*warnings.Timeout)
	defer cancel()
	// The drill's grants are read first, so that one that expires in between is not taken for another client's.
	owned, err := in.Admin.Locks(ctx, adminclient.Query{Prefix: own, Limit: 1})
	if err != nil && !errors.Is(err, adminclient.ErrForbidden) {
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

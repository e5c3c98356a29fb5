package adminclient

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/backup"
)

// FetchBackup calls fetch for the best node that is available, within [Client.Retry]. current is false if
// that node has no leader, so that its state may be stale.
func (c *Client) FetchBackup(ctx context.Context, fetch func(NodeStatus) (backup.Manifest, error)) (m backup.Manifest, current bool, err error) {
	err = c.Retry(ctx, func() (err error) {
		m, current, err = c.fromBestNode(ctx, fetch)
		return err
	})
	return m, current, err
}

// ReportSaved tells every node that a backup is stored, so that the record survives the restart of one. Errors
// are ignored: the backup is good, and a lost report can only raise an alert.
func (c *Client) ReportSaved(ctx context.Context, m backup.Manifest) {
	statuses, _ := c.UsableNodes(ctx)
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, s := range statuses {
		wg.Go(func() {
			_, _, _ = c.roundTrip(ctx, http.MethodPost, s.Endpoint, "/v1/snapshot/saved", nil, clusterIdentity{m.Cluster, m.ClusterID}.header())
		})
	}
	wg.Wait()
}

// fromBestNode calls fetch for one node after another until one is available and accepts the sender: the leader, then followers
// of a leader, then the rest, each by highest applied index. A partitioned node has stale state, so current
// reports whether the source was the leader or one of its followers.
func (c *Client) fromBestNode(ctx context.Context, fetch func(NodeStatus) (backup.Manifest, error)) (m backup.Manifest, current bool, err error) {
	statuses, err := c.UsableNodes(ctx)
	if err != nil {
		return m, false, err
	}
	rank := func(s NodeStatus) int { return slices.Index([]bool{s.IsLeader(), s.HasLeader(), true}, true) }
	slices.SortStableFunc(statuses, func(a, b NodeStatus) int {
		return cmp.Or(rank(a)-rank(b), cmp.Compare(b.AppliedIndex, a.AppliedIndex), cmp.Compare(b.LastIndex, a.LastIndex))
	})
	var unavailable, forbidden error // of the best node, which says most about what to do
	var newest uint64                // the highest applied index of the nodes that forbid the sender
	for _, s := range statuses {
		// The caller has listed several nodes to get the best one's state, so a refusal must not yield a stale backup.
		if !s.HasLeader() && s.AppliedIndex < newest {
			continue
		}

		m, err = fetch(s)
		switch {
		case err == nil:
			return m, s.HasLeader(), nil
		case errors.Is(err, ErrForbidden): // the node on this machine may still serve it
			forbidden = cmp.Or(forbidden, err)
			newest = max(newest, s.AppliedIndex)
		case errors.Is(err, ErrUnavailable):
			unavailable = cmp.Or(unavailable, err)
		default:
			return m, false, err
		}
	}
	return m, false, cmp.Or(unavailable, forbidden)
}

// Download copies a node's backup to w, provided that the node still belongs to the cluster in its status.
func (c *Client) Download(ctx context.Context, s NodeStatus, w io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	resp, err := c.sendRequest(ctx, http.MethodGet, s.Endpoint, "/v1/snapshot", nil, s.identity().header())
	if err != nil {
		return nodeError(s.Address, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<16))
		return nodeError(s.Address, responseError(resp.StatusCode, text))
	}
	if _, err := io.Copy(w, io.LimitReader(resp.Body, backup.MaxBytes)); err != nil {
		return Errorf(ErrUnavailable, "%s: incomplete backup download: %v", s.Address, err)
	}
	return nil
}

package adminclient

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/history"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

// PageRows is the most rows of activity or history that a node returns at a time.
const PageRows = 1000

// Query selects the rows of a list. Only Limit is required.
type Query struct {
	Key, Prefix string
	Limit       int
	By          string // what Clients adds up: label, identity or address
	After       string // the key after which Locks starts

	// For History:
	Since, Until time.Time
	Ended        string // one of history.Endings
	RunsOnly     bool   // omit skips and the markers of --once
	Before       string // a cursor
	Node         string // the member to ask instead of the leader
}

// encode returns the query of a URL for limit rows. limit is 0 for a route that has none.
func (q Query) encode(limit int) string {
	v := url.Values{
		"limit": {fmt.Sprint(limit)}, "key": {q.Key}, "prefix": {q.Prefix}, "by": {q.By}, "after": {q.After},
		"ended": {q.Ended}, "before": {q.Before},
	}
	maps.DeleteFunc(v, func(_ string, values []string) bool { return values[0] == "" })
	if limit == 0 {
		v.Del("limit")
	}
	if q.RunsOnly {
		v.Set("all", "false")
	}
	for name, t := range map[string]time.Time{"since": q.Since, "until": q.Until} {
		if !t.IsZero() {
			v.Set(name, t.UTC().Format(time.RFC3339Nano))
		}
	}
	return v.Encode()
}

// Overview returns what the status page shows.
func (c *Client) Overview(ctx context.Context) (adminapi.Overview, error) {
	return get[adminapi.Overview](ctx, c.read, "/v1/overview")
}

// Members lists the members and the nodes that ask to join.
func (c *Client) Members(ctx context.Context) (adminapi.Members, error) {
	return get[adminapi.Members](ctx, c.read, "/v1/members")
}

// LeaderMembers is Members before a change: it waits for a leader, and fixes the cluster.
func (c *Client) LeaderMembers(ctx context.Context) (adminapi.Members, error) {
	return get[adminapi.Members](ctx, c.readLeader, "/v1/members")
}

// MembersAt is Members according to the node at addr.
func (c *Client) MembersAt(ctx context.Context, addr string) (m adminapi.Members, err error) {
	err = c.readFrom(ctx, addr, "/v1/members", &m)
	return m, err
}

// Scope returns what the credentials may see. Without credentials, or if no node tells, it has no restriction.
func (c *Client) Scope(ctx context.Context) activity.Scope {
	scope := activity.Scope{Locks: []string{""}, Query: []string{""}}
	if c.TLS != nil || c.Secret != nil {
		_ = c.read(ctx, "/v1/identity", &scope)
	}
	return scope
}

// Locks lists the grants, by key and then by token.
func (c *Client) Locks(ctx context.Context, q Query) (adminapi.LockList, error) {
	return get[adminapi.LockList](ctx, c.read, "/v1/locks?"+q.encode(q.Limit))
}

// LeaderLocks is to Locks what LeaderMembers is to Members.
func (c *Client) LeaderLocks(ctx context.Context, q Query) (adminapi.LockList, error) {
	return get[adminapi.LockList](ctx, c.readLeader, "/v1/locks?"+q.encode(q.Limit))
}

// Clients lists the leader's clients, busiest first.
func (c *Client) Clients(ctx context.Context, q Query) (activity.ClientList, error) {
	list, err := get[activity.ClientList](ctx, c.read, "/v1/clients?"+q.encode(q.Limit))
	return list, cmp.Or(err, requireLeader(list.Source, "clients"))
}

// Contention lists the most contended keys.
func (c *Client) Contention(ctx context.Context, q Query) (activity.ContentionList, error) {
	list, err := get[activity.ContentionList](ctx, c.read, "/v1/contention?"+q.encode(q.Limit))
	return list, cmp.Or(err, requireLeader(list.Source, "contended keys"))
}

// Waiters lists the leader's queues, reading as many pages as q.Limit needs.
func (c *Client) Waiters(ctx context.Context, q Query) (activity.WaiterList, error) {
	list := activity.WaiterList{Truncated: true, Waiters: []activity.Waiter{}}
	for offset := 0; list.Truncated && offset < q.Limit; offset += PageRows {
		page, err := get[activity.WaiterList](ctx, c.read, fmt.Sprintf("/v1/waiters?offset=%d&%s", offset, q.encode(min(q.Limit-offset, PageRows))))
		if err := cmp.Or(err, requireLeader(page.Source, "waiters")); err != nil {
			return list, err
		}
		page.Waiters = append(list.Waiters, page.Waiters...)
		list = page
	}
	return list, nil
}

// History reads pages until it has q.Limit ended grants. All come from one node, so that the gaps are that node's.
func (c *Client) History(ctx context.Context, q Query) (all history.List, err error) {
	for ; ; q.Node, q.Before = all.Node, all.Next {
		var page history.List
		err := c.readMember(ctx, q.Node, "/v1/history?"+q.encode(min(q.Limit-len(all.Rows), PageRows)), &page)
		if err != nil {
			return all, err
		}

		if all.Node == "" {
			all = page
		} else {
			all.Rows = append(all.Rows, page.Rows...)
			all.Gaps = append(all.Gaps, page.Gaps...)
			all.Next = page.Next
			all.MoreRows = max(all.MoreRows-len(page.Rows), 0)
		}
		if all.Next == "" || len(all.Rows) >= q.Limit {
			return all, nil
		}
	}
}

// Live reports whether the node at addr is live, and the text of its response.
func (c *Client) Live(ctx context.Context, addr string, timeout time.Duration) (bool, string, error) {
	return c.probe(ctx, addr, "/livez", timeout)
}

// Ready is Live for readiness.
func (c *Client) Ready(ctx context.Context, addr string, timeout time.Duration) (bool, string, error) {
	return c.probe(ctx, addr, "/readyz?verbose", timeout)
}

// AddMember adds a node as a non-voter. peerAddr may be empty if the node has asked to join.
func (c *Client) AddMember(ctx context.Context, node, peerAddr string) (adminapi.Changed, error) {
	return c.change(ctx, "/v1/members/add", adminapi.Change{Node: node, Addr: peerAddr})
}

// ReplaceMember is AddMember for a node that takes the place of the member with its name.
func (c *Client) ReplaceMember(ctx context.Context, node, peerAddr string) (adminapi.Changed, error) {
	return c.change(ctx, "/v1/members/replace", adminapi.Change{Node: node, Addr: peerAddr})
}

// PromoteMember makes a voter of a member that has caught up.
func (c *Client) PromoteMember(ctx context.Context, node string) (adminapi.Changed, error) {
	return c.change(ctx, "/v1/members/promote", adminapi.Change{Node: node})
}

// RemoveMember removes a member.
func (c *Client) RemoveMember(ctx context.Context, node string) (adminapi.Changed, error) {
	return c.change(ctx, "/v1/members/remove", adminapi.Change{Node: node})
}

// TransferLeadership makes node the leader or, if that is "", an up-to-date voter.
func (c *Client) TransferLeadership(ctx context.Context, node string) (adminapi.Changed, error) {
	return c.change(ctx, "/v1/leader/transfer", adminapi.Change{Node: node})
}

const breakPath = "/v1/locks/break"

// breakRoute returns the route of a break, or that of its graceful form.
func breakRoute(path string, graceful bool) string {
	if graceful {
		return path + "-graceful"
	}
	return path
}

// Break ends one grant: at once or, if graceful is set, with its lease.
func (c *Client) Break(ctx context.Context, key, token string, graceful bool) (adminapi.Changed, error) {
	return c.change(ctx, breakRoute(breakPath, graceful), adminapi.Change{Key: key, Token: token})
}

// BreakAll ends or previews the selected grants. Unless it fails, the result has Matched.
func (c *Client) BreakAll(ctx context.Context, selection adminapi.Change, graceful bool) (adminapi.Changed, error) {
	return c.change(ctx, breakRoute("/v1/locks/break-all", graceful), selection)
}

// Restore restores the locks of an uncompressed backup. With mayPause, the leader first pauses grants if necessary.
func (c *Client) Restore(ctx context.Context, archive []byte, mayPause bool) (adminapi.Changed, error) {
	return c.send(ctx, fmt.Sprint("/v1/snapshot/restore?pause=", mayPause), "application/x-tar", archive, 10*time.Minute)
}

// get returns the document that read decodes.
func get[T any](ctx context.Context, read func(context.Context, string, any) error, path string) (document T, err error) {
	err = read(ctx, path, &document)
	return document, err
}

// requireLeader refuses another node's list of what only the leader knows. It would be empty, and misleading.
func requireLeader(source activity.Source, what string) error {
	switch {
	case !source.Stale:
		return nil
	case source.Leader == "":
		return Errorf(ErrUnavailable, "%s are unknown because there is no leader", what)
	}
	return Errorf(ErrUnavailable, "%s are known only to the leader, %s, which is unreachable", what, source.Leader)
}

package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/history"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
	"github.com/holdfast-lock/holdfast/internal/monitor/advisory"
	"github.com/holdfast-lock/holdfast/internal/monitor/drift"
	"github.com/holdfast-lock/holdfast/internal/monitor/replicacheck"
)

type fakeNode struct {
	status      cluster.Status
	ready, live error
	roster      cluster.Roster
	asked       []string // requested changes, as "add n4 addr"
	answer      error    // returned for every change
	leader      *Server  // receives forwarded changes; nil if there is no leader
	peer        *Server  // receives relayed reads; nil if it is unreachable
	history     *history.Recorder
}

func (n *fakeNode) Relay(ctx context.Context, request json.RawMessage) (json.RawMessage, error) {
	if n.leader == nil {
		return nil, cluster.ErrNotLeader
	}
	return n.leader.Relayed(ctx, n.status.NodeID, request), nil
}

func (n *fakeNode) RelayTo(ctx context.Context, _ string, request json.RawMessage) (json.RawMessage, error) {
	if n.peer == nil {
		return nil, errors.New("connection refused")
	}
	return n.peer.Relayed(ctx, n.status.NodeID, request), nil
}

func (n *fakeNode) Roster(context.Context) cluster.Roster { return n.roster }
func (n *fakeNode) AddMember(_ context.Context, node, addr string) error {
	return n.change("add", node, addr)
}
func (n *fakeNode) ReplaceMember(_ context.Context, node, addr string) error {
	return n.change("replace", node, addr)
}
func (n *fakeNode) PromoteMember(_ context.Context, node string) error {
	return n.change("promote", node)
}
func (n *fakeNode) RemoveMember(_ context.Context, node string) error {
	return n.change("remove", node)
}
func (n *fakeNode) Init(context.Context) (string, error) { return "n1", n.change("init", "") }
func (n *fakeNode) HandOver(_ context.Context, node string) error {
	return n.change("transfer", node)
}
func (n *fakeNode) Restore(_ context.Context, m backup.Manifest, table *fsm.Table, prepare func() error) (cluster.Restoration, error) {
	if err := prepare(); err != nil {
		return cluster.Restoration{}, err
	}
	return cluster.Restoration{Locks: table.Len(), Restored: table.Len()}, n.change("restore", m.Cluster)
}
func (n *fakeNode) change(words ...string) error {
	n.asked = append(n.asked, strings.Join(words, " "))
	return n.answer
}

func (n *fakeNode) Status() cluster.Status { return n.status }
func (n *fakeNode) Ready() error           { return n.ready }
func (n *fakeNode) Liveness() error        { return n.live }

func (n *fakeNode) History() *history.Recorder { return n.history }

func (*fakeNode) FsyncLatency() cluster.FsyncLatency {
	return cluster.FsyncLatency{Log: observed(time.Millisecond, 3*time.Millisecond), Vote: observed(2 * time.Millisecond)}
}

// The node is its own quorum.Observer, and knows no voters.
func (n *fakeNode) Quorum() quorum.Observer { return n }
func (*fakeNode) View() quorum.View         { return nil }
func (*fakeNode) StopDelayed() bool         { return false }

type fakeClients struct {
	stats   frontend.Stats
	alive   error
	waiters map[string]int
	asked   []string
	view    frontend.View
	queued  []activity.Waiter
	broken  []string // "key token"
	grant   fsm.Grant
	answer  error // returned by Break
}

func (c *fakeClients) View(int) frontend.View { return c.view }
func (c *fakeClients) Break(_ context.Context, key string, token uint64, _ string) (fsm.Grant, error) {
	c.broken = append(c.broken, fmt.Sprint(key, " ", token))
	return c.grant, c.answer
}

func (c *fakeClients) Stats() frontend.Stats     { return c.stats }
func (c *fakeClients) Alive(time.Duration) error { return c.alive }
func (c *fakeClients) Waiters(keys []string) []int {
	c.asked = keys
	counts := make([]int, len(keys))
	for i, k := range keys {
		counts[i] = c.waiters[k]
	}
	return counts
}

// ForgetJob counts as a break, as Pause does.
func (c *fakeClients) ForgetJob(ctx context.Context, _ string) error { return c.Pause(ctx, 0) }

// Pause counts as a break, which is how the tests see that the front end was asked for a change.
func (c *fakeClients) Pause(_ context.Context, d time.Duration) error {
	c.broken = append(c.broken, "pause "+d.String())
	return nil
}

func (c *fakeClients) Queues(_ string, match func(string) bool, _, _ int) (list []activity.Waiter, total int) {
	list = slices.DeleteFunc(slices.Clone(c.queued), func(w activity.Waiter) bool { return !match(w.Key) })
	return list, len(list)
}

func (c *fakeClients) Contention(string) (keys []activity.ContendedKey) {
	for _, w := range c.queued {
		keys = append(keys, activity.ContendedKey{Key: w.Key, Waiters: 1, Failed: 4711})
	}
	return keys
}

func (c *fakeClients) ClientActivity() (list []activity.Client) {
	for _, w := range c.queued {
		list = append(list, activity.Client{Name: activity.NameOf(w.Label, w.Identity, w.Addr), Waiters: 1})
	}
	return list
}

func (c *fakeClients) BreakAll(_ context.Context, grants iter.Seq[fsm.Grant], by string) (n int, err error) {
	for g := range grants {
		c.broken, n = append(c.broken, g.Key+" by "+by), n+1
	}
	slices.Sort(c.broken)
	return n, c.answer
}

func (c *fakeClients) BreakGracefully(ctx context.Context, grants iter.Seq[fsm.Grant], by string) (int, fsm.Grant, error) {
	n, err := c.BreakAll(ctx, grants, by)
	return n, fsm.Grant{}, err
}

func (c *fakeClients) BusyReplies() map[string]uint64 {
	return map[string]uint64{"max-grants": c.stats.Busy}
}

func (*fakeClients) Tenants() []activity.Tenant     { return nil }
func (*fakeClients) FirstToken(g *fsm.Grant) uint64 { return g.Token }

// fakeMonitor knows only this node's certificates, and a disk that is low on inodes.
type fakeMonitor struct{ files *secure.Reloader }

func (m fakeMonitor) Expiries() []adminapi.Expiry         { return m.files.Expiries("n1") }
func (m fakeMonitor) Rejections() []adminapi.Rejection    { return m.files.Rejections("n1") }
func (fakeMonitor) Drift() drift.Report                   { return drift.Report{} }
func (fakeMonitor) Replicas() replicacheck.Result         { return replicacheck.Result{} }
func (fakeMonitor) Advisories() []advisory.Advisory       { return nil }
func (fakeMonitor) Disk() advisory.Disk                   { return advisory.Disk{Inodes: new(int64(5))} }
func (fakeMonitor) GrantAge(uint64) (time.Duration, bool) { return 0, false }

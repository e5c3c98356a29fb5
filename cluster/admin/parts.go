package admin

import (
	"context"
	"encoding/json"
	"iter"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/history"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
	"github.com/holdfast-lock/holdfast/internal/monitor/advisory"
	"github.com/holdfast-lock/holdfast/internal/monitor/drift"
	"github.com/holdfast-lock/holdfast/internal/monitor/replicacheck"
)

// Node is the server's view of the Raft node. *cluster.Node implements it. All methods are safe for
// concurrent use and return within a few seconds.
type Node interface {
	Status() cluster.Status
	Ready() error    // nil while the node is the leader or has recently heard from one
	Liveness() error // nil if the main loop responds; never depends on a quorum
	Roster(ctx context.Context) cluster.Roster
	Quorum() quorum.Observer
	History() *history.Recorder // nil if the node keeps none
	FsyncLatency() cluster.FsyncLatency

	Init(ctx context.Context) (leader string, err error) // see cluster.Node.Init

	// The following methods fail with cluster.ErrNotLeader or cluster.ErrRefused. They are idempotent,
	// so a call that fails with any other error can be retried.
	AddMember(ctx context.Context, node, addr string) error
	ReplaceMember(ctx context.Context, node, addr string) error
	PromoteMember(ctx context.Context, node string) error
	RemoveMember(ctx context.Context, node string) error
	HandOver(ctx context.Context, node string) error // transfers leadership; "" = to an up-to-date voter
	Restore(ctx context.Context, m backup.Manifest, table *fsm.Table, prepare func() error) (cluster.Restoration, error)

	// Relay forwards a change to the leader, and RelayTo a read to a member. Server.Relayed handles both there.
	Relay(ctx context.Context, request json.RawMessage) (json.RawMessage, error)
	RelayTo(ctx context.Context, node string, request json.RawMessage) (json.RawMessage, error)
}

// Clients is the server's view of the client front end. *frontend.Server implements it. All methods are
// safe for concurrent use.
type Clients interface {
	Stats() frontend.Stats
	BusyReplies() map[string]uint64 // by the limit that the requests would have exceeded
	FirstToken(g *fsm.Grant) uint64 // the token that the lock had before any regrant
	Alive(d time.Duration) error    // nil if the front end responds within d

	// The following methods wait for the front end, so the server calls Alive first.
	Waiters(keys []string) []int // number of queued acquires for each key
	View(hottest int) frontend.View
	ClientActivity() []activity.Client
	Tenants() []activity.Tenant
	// If key is not empty, these two look at that key alone.
	Queues(key string, match func(key string) bool, offset, limit int) (list []activity.Waiter, total int)
	Contention(key string) []activity.ContendedKey

	// The following methods fail with frontend.ErrNotLeading unless the node is the leader. by names the operator.
	Break(ctx context.Context, key string, token uint64, by string) (fsm.Grant, error)
	BreakAll(ctx context.Context, grants iter.Seq[fsm.Grant], by string) (int, error)
	BreakGracefully(ctx context.Context, grants iter.Seq[fsm.Grant], by string) (int, fsm.Grant, error)
	Pause(ctx context.Context, d time.Duration) error
	ForgetJob(ctx context.Context, key string) error
}

// Monitor is the server's view of what a node measures in the background and learns from the other members. Package
// node implements it. All methods are safe for concurrent use, and none waits for the network or the disk.
type Monitor interface {
	Drift() drift.Report
	Expiries() []adminapi.Expiry      // the certificates of all members, CAs and clients
	Rejections() []adminapi.Rejection // the failed reloads of all members
	Replicas() replicacheck.Result
	Advisories() []advisory.Advisory // of all members
	Disk() advisory.Disk             // of this node
	GrantAge(token uint64) (age time.Duration, exact bool)
}

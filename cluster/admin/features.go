package admin

import (
	"context"
	"encoding/json"
	"iter"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/history"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
	"github.com/holdfast-lock/holdfast/internal/monitor/advisory"
	"github.com/holdfast-lock/holdfast/internal/monitor/drift"
	"github.com/holdfast-lock/holdfast/internal/monitor/replicacheck"
)

// features are the optional parts of Node, Clients and Locks, which are released and cannot gain methods. A field
// is nil if the configured value lacks it. *cluster.Node, *frontend.Server and *fsm.Table have them all.
type features struct {
	voters      quorum.Observer
	history     interface{ History() *history.Recorder }
	fsyncs      interface{ FsyncLatency() cluster.FsyncLatency }
	extendedOps interface{ CheckExtendedOps() error }
	pauseGate   interface{ CheckPause() error }
	drift       interface{ Drift() drift.Report }            // package node adds it
	expiries    interface{ Expiries() []secure.Expiry }      // likewise
	rejections  interface{ Rejections() []secure.Rejection } // likewise
	replicas    interface{ Replicas() replicacheck.Result }  // likewise
	ages        interface {                                  // likewise
		GrantAge(token uint64) (age time.Duration, exact bool)
	}
	advisor interface { // likewise
		Advisories() []advisory.Advisory
		Disk() advisory.Disk
	}
	restorer interface {
		RestoreAfter(ctx context.Context, m backup.Manifest, table *fsm.Table, prepare func() error) (cluster.Restoration, error)
	}
	relay interface {
		RelayTo(ctx context.Context, node string, request json.RawMessage) (json.RawMessage, error)
	}

	activity activeClients
	tenants  interface{ Tenants() []activity.Tenant }
	busy     interface{ BusyReplies() map[string]uint64 }
	breaker  interface {
		BreakAll(ctx context.Context, grants iter.Seq[fsm.Grant]) (int, error)
	}
	pauser interface {
		Pause(ctx context.Context, d time.Duration) error
	}
	lineage         interface{ FirstToken(g *fsm.Grant) uint64 }
	gracefulBreaker interface {
		BreakGracefully(ctx context.Context, grants iter.Seq[fsm.Grant]) (int, fsm.Grant, error)
	}

	lookup interface {
		Lookup(key string) (fsm.Grant, bool)
	}
	holders interface {
		Holders(key string, after uint64, limit int) fsm.Holders
		Clock() time.Duration
	}
	extendedTable interface {
		Extended() bool
		LongestLease() time.Duration
		ValueBytes() int
	}
}

func featuresOf(cfg Config) (f features) {
	if node, ok := cfg.Node.(interface{ Quorum() quorum.Observer }); ok {
		f.voters = node.Quorum()
	}
	resolve(&f.history, cfg.Node)
	resolve(&f.fsyncs, cfg.Node)
	resolve(&f.extendedOps, cfg.Node)
	resolve(&f.pauseGate, cfg.Node)
	resolve(&f.drift, cfg.Node)
	resolve(&f.expiries, cfg.Node)
	resolve(&f.ages, cfg.Node)
	resolve(&f.rejections, cfg.Node)
	resolve(&f.replicas, cfg.Node)
	resolve(&f.advisor, cfg.Node)
	resolve(&f.restorer, cfg.Node)
	resolve(&f.relay, cfg.Node)

	resolve(&f.activity, cfg.Clients)
	resolve(&f.tenants, cfg.Clients)
	resolve(&f.busy, cfg.Clients)
	resolve(&f.breaker, cfg.Clients)
	resolve(&f.lineage, cfg.Clients)
	resolve(&f.pauser, cfg.Clients)
	resolve(&f.gracefulBreaker, cfg.Clients)

	resolve(&f.lookup, cfg.Locks)
	resolve(&f.holders, cfg.Locks)
	resolve(&f.extendedTable, cfg.Locks)
	return f
}

func resolve[T any](feature *T, part any) { *feature, _ = part.(T) }

// recorder returns the node's history, or nil if it keeps none.
func (f *features) recorder() *history.Recorder {
	if f.history == nil {
		return nil
	}
	return f.history.History()
}

// replicaResult returns the result of the node's comparisons with the other members, which is zero if it makes none.
func (f *features) replicaResult() replicacheck.Result {
	if f.replicas == nil {
		return replicacheck.Result{}
	}
	return f.replicas.Replicas()
}

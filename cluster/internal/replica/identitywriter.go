package replica

import (
	"context"
	"sync/atomic"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// IdentityWriter keeps node.json up to date with the applied log.
type IdentityWriter struct {
	rp      *Replica
	changed chan struct{} // signals that the applied log has established more than is saved
	saved   atomic.Int32  // what Run has saved in node.json: one of the constants below
}

// NewIdentityWriter returns the identity writer of a replica.
func NewIdentityWriter(rp *Replica) *IdentityWriter {
	return &IdentityWriter{rp: rp, changed: make(chan struct{}, 1)}
}

// How much is known about a node's identity. Each value implies those before it.
const (
	knowsNothing int32 = iota
	knowsClusterID
	knowsMembership // this data directory has been in a committed configuration
)

// known returns what the applied log has established about this node.
func (w *IdentityWriter) known() int32 {
	if w.rp.table.ClusterID() == (serverid.ClusterID{}) {
		return knowsNothing
	}
	if !w.rp.applier.member.Load() {
		return knowsClusterID
	}
	return knowsMembership
}

// Signal wakes Run when there is something new to save. It runs after every applied batch and must be cheap.
func (w *IdentityWriter) Signal() {
	if w.saved.Load() == knowsMembership || w.known() <= w.saved.Load() {
		return
	}
	select {
	case w.changed <- struct{}{}:
	default: // a signal is already queued
	}
}

// Run saves the cluster ID, and that this data directory is a member, in node.json when they
// are first applied. It fails the node if the log belongs to another cluster than the data directory.
func (w *IdentityWriter) Run(ctx context.Context) {
	rp := w.rp
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.changed:
		}

		known := w.known()
		clusterID := serverid.ClusterID(rp.table.ClusterID())
		before := rp.store.Identity.ClusterID()
		if err := rp.store.Adopt(clusterID, known == knowsMembership); err != nil {
			rp.fail(err)
			return
		}

		w.saved.Store(known)
		if before != clusterID {
			rp.log.Info("saved the cluster ID", "cluster_id", clusterID.String())
		}
	}
}

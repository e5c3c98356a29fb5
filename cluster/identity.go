package cluster

import (
	"sync/atomic"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// identityWriter keeps node.json up to date with the applied log.
type identityWriter struct {
	n       *Node
	changed chan struct{} // signals that the applied log has established more than is saved
	saved   atomic.Int32  // what run has saved in node.json: one of the constants below
}

// How much is known about a node's identity. Each value implies those before it.
const (
	knowsNothing int32 = iota
	knowsClusterID
	knowsMembership // this data directory has been in a committed configuration
)

// known returns what the applied log has established about this node.
func (w *identityWriter) known() int32 {
	if w.n.table.ClusterID() == (serverid.ClusterID{}) {
		return knowsNothing
	}
	if !w.n.replica.Applier().WasMember() {
		return knowsClusterID
	}
	return knowsMembership
}

// signal wakes run when there is something new to save. It runs after every applied batch and must be cheap.
func (w *identityWriter) signal() {
	if w.saved.Load() == knowsMembership || w.known() <= w.saved.Load() {
		return
	}
	wake(w.changed)
}

// run saves the cluster ID, and that this data directory is a member, in node.json when they
// are first applied. It fails the node if the log belongs to another cluster than the data directory.
func (w *identityWriter) run() {
	n := w.n
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-w.changed:
		}

		known := w.known()
		clusterID := serverid.ClusterID(n.table.ClusterID())
		before := n.id.ClusterID()
		if err := n.store.Adopt(clusterID, known == knowsMembership); err != nil {
			n.replica.Fail(err)
			return
		}

		w.saved.Store(known)
		if before != clusterID {
			n.log.Info("saved the cluster ID", "cluster_id", clusterID.String())
		}
	}
}

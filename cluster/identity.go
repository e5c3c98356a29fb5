package cluster

import (
	"sync/atomic"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// identityWriter keeps node.json up to date with the applied log.
type identityWriter struct {
	n       *Node
	changed chan struct{} // signals new facts
	saved   atomic.Int32  // how many facts node.json has
}

// facts counts what the applied log has established about this node: 1 for the cluster ID, 2 if
// this data directory is also known to be a member.
func (w *identityWriter) facts() (count int32) {
	if w.n.table.ClusterID() != (serverid.ClusterID{}) {
		count++
		if w.n.applier.member.Load() {
			count++
		}
	}
	return count
}

// signal wakes run when there is a new fact to save. It runs after every applied batch
// and must be cheap.
func (w *identityWriter) signal() {
	if w.saved.Load() == 2 || w.facts() <= w.saved.Load() {
		return
	}
	select {
	case w.changed <- struct{}{}:
	default:
	}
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
		known := w.facts()
		cid := serverid.ClusterID(n.table.ClusterID())
		before := n.id.ClusterID()
		if err := n.store.Adopt(cid, known == 2); err != nil {
			n.fail(err)
			return
		}
		w.saved.Store(known)
		if before != cid {
			n.log.Info("saved the cluster ID", "cluster_id", cid.String())
		}
	}
}

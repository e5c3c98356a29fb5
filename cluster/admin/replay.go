package admin

import (
	"fmt"

	"github.com/holdfast-lock/holdfast/cluster"
)

// checkReplayed returns an error while a node's lock table is incomplete. Such a table lacks locks that are held, and
// may have some that ended long ago. The caller must have read the status before it reads the table, because the
// replay can end in between.
func checkReplayed(node cluster.Status) error {
	switch {
	case !node.Replaying:
		return nil
	case node.ClusterID == "":
		return fmt.Errorf("%s has not joined a cluster yet, so it does not know which locks are held: ask another node", node.NodeID)
	}
	return fmt.Errorf("%s has not replayed its log since it started, which needs a leader, so it does not know which locks are held: "+
		"ask another node, or start the others and try again", node.NodeID)
}

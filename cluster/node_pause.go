package cluster

import (
	"fmt"

	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// CheckPause returns nil if a pause may be written to the log: the table has one already, or every member has reported
// that it supports them. Otherwise the error wraps ErrRefused, and names a member and the remedy.
func (n *Node) CheckPause() error {
	if n.table.PauseEnd() != 0 {
		return nil
	}

	for _, server := range n.replica.Raft().GetConfiguration().Configuration().Servers {
		node := serverid.NodeOf(server.ID)
		switch version := n.protocols.Of(server.ID).Version; {
		case version == peers.ProtocolUnknown:
			return fmt.Errorf("%w: member %s is unreachable, and may run a release that cannot store a pause: "+
				"start it, or run 'holdfast member remove %[2]s'", ErrRefused, node)
		case version < peers.ProtocolPause:
			return fmt.Errorf("%w: member %s runs a release that cannot store a pause: upgrade it, "+
				"or give all nodes --no-grants-until", ErrRefused, node)
		}
	}
	return nil
}

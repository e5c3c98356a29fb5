package membership

import (
	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// Contains reports whether a configuration has the given server.
func Contains(conf raft.Configuration, server serverid.Name) bool {
	own, _, err := findIncarnations(conf, server)
	return err == nil && own != nil
}

// findIncarnations finds a server in a configuration. It returns the server itself, or nil, and the other incarnations
// of the same node ID, which are its former data directories.
func findIncarnations(conf raft.Configuration, server serverid.Name) (own *raft.Server, others []raft.Server, err error) {
	for _, s := range conf.Servers {
		name, err := serverid.ParseID(s.ID)
		switch {
		case err != nil:
			return nil, nil, err
		case name == server:
			own = &s
		case name.Node == server.Node:
			others = append(others, s)
		}
	}
	return own, others, nil
}

// incarnationsOf returns all servers in a configuration that have the given node ID. There are several while the node
// is being replaced.
func incarnationsOf(conf raft.Configuration, node string) ([]raft.Server, error) {
	_, all, err := findIncarnations(conf, serverid.Name{Node: node}) // a name without an incarnation is no server's own
	return all, err
}

// countOtherMembers counts the members except the incarnations of node, so that a node that lost its disk
// can rejoin a full cluster.
func countOtherMembers(conf raft.Configuration, node string) (n int) {
	for _, s := range conf.Servers {
		if name, _, err := peers.FromServer(s); err != nil || name.Node != node {
			n++
		}
	}
	return n
}

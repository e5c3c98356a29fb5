package adminclient

// A node serves locks, backups and changes to an anonymous sender only on its own machine. A command on a follower's
// machine is therefore refused by the leader, and reaches it through that follower.

import (
	"context"
	"errors"
)

// reach calls f with the node's address. While the sender is forbidden there, it calls f with an address that leads
// to the node through each other member in turn. If all of them forbid the sender, it returns the first error.
func (c *Client) reach(ctx context.Context, node NodeStatus, change bool, f func(addr string) error) error {
	direct := f(node.Endpoint)
	if !errors.Is(direct, ErrForbidden) {
		return direct
	}

	others, _ := c.UsableNodes(ctx) // without them, the refusal stands
	for _, other := range others {
		if other.Endpoint == node.Endpoint || other.isOutsider() || !other.sameCluster(node) {
			continue
		}
		addr := other.Endpoint // a follower forwards a change to the leader by itself
		if !change {
			addr += through(node.Node)
		}
		if err := f(addr); !errors.Is(err, ErrForbidden) {
			return err
		}
	}
	return direct
}

// readNode fetches a JSON document from a node, if necessary through another one.
func (c *Client) readNode(ctx context.Context, node NodeStatus, path string, into any) error {
	return c.reach(ctx, node, false, func(addr string) error { return c.readFrom(ctx, addr, path, into) })
}

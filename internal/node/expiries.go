package node

import (
	"slices"
	"sync"

	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// clusterExpiries combines what the members know of certificates. Any node can thus warn about all of them, and stops
// warning about a client that has shown its renewed certificate to another node.
type clusterExpiries struct {
	node  string
	files *secure.Keeper // may be nil

	mu       sync.Mutex
	byMember map[string][]secure.Expiry // the other members' own certificates and CAs, as last reported
}

// local returns what this node tells the others.
func (c *clusterExpiries) local() []secure.Expiry { return c.files.Expiries(c.node) }

// learn records another member's result of local.
func (c *clusterExpiries) learn(member string, reported []secure.Expiry) {
	var own []secure.Expiry
	for _, e := range reported {
		if e.Kind == secure.KindClient {
			c.files.NoteClient(e)
		} else {
			own = append(own, e)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.byMember[member] = own
}

// list returns the certificates of these members, of their CAs and of the clients.
func (c *clusterExpiries) list(members []string) []secure.Expiry {
	all := c.local()
	c.mu.Lock()
	for _, member := range members {
		all = append(all, c.byMember[member]...)
	}
	c.mu.Unlock()

	// Commands on a node present its certificate as a client's. The node's own report of it is more recent.
	isNode := make(map[string]bool)
	for _, e := range all {
		if e.Kind == secure.KindNode {
			isNode[e.Name] = true
		}
	}
	return slices.DeleteFunc(all, func(e secure.Expiry) bool { return e.Kind == secure.KindClient && isNode[e.Name] })
}

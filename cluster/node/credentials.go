package node

import (
	"slices"
	"sync"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

// credentialReport is what a member tells the others about certificates and access rules.
type credentialReport struct {
	Expiries   []adminapi.Expiry    `json:"expiries,omitempty"`
	Rejections []adminapi.Rejection `json:"rejections,omitempty"`
}

// clusterCredentials combines the members' reports. Any node can thus warn about all of them, and stops warning about
// a client that has shown its renewed certificate to another node.
type clusterCredentials struct {
	node  string
	files *secure.Reloader // may be nil

	mu       sync.Mutex
	byMember map[string]credentialReport // the last of each other member, without the clients that files records
}

func (c *clusterCredentials) local() credentialReport {
	return credentialReport{c.files.Expiries(c.node), c.files.Rejections(c.node)}
}

func isClient(e adminapi.Expiry) bool { return e.Kind == adminapi.ExpiryClient }

// learn records another member's result of local.
func (c *clusterCredentials) learn(member string, report credentialReport) {
	var own []adminapi.Expiry
	for _, e := range report.Expiries {
		if isClient(e) {
			c.files.NoteClient(e)
		}
		if !isClient(e) || e.UsedFrom != "" {
			own = append(own, e)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.byMember[member] = credentialReport{own, report.Rejections}
}

// forgetConnections is for an unreachable member, which could never report that its connections have ended.
func (c *clusterCredentials) forgetConnections(member string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	report := c.byMember[member]
	report.Expiries = slices.DeleteFunc(report.Expiries, isClient)
	c.byMember[member] = report
}

// rejections returns the failed reloads of these members. The result is never nil.
func (c *clusterCredentials) rejections(members []string) []adminapi.Rejection {
	all := append([]adminapi.Rejection{}, c.files.Rejections(c.node)...)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, member := range members {
		all = append(all, c.byMember[member].Rejections...)
	}
	return all
}

// expiries returns the certificates of these members and of their CAs, and one of each client.
func (c *clusterCredentials) expiries(members []string) []adminapi.Expiry {
	all := c.files.Expiries(c.node)
	c.mu.Lock()
	for _, member := range members {
		all = append(all, c.byMember[member].Expiries...)
	}
	c.mu.Unlock()

	// Commands on a node present its certificate as a client's. Once they have ended, the node's own report of it is
	// more recent.
	isNode := make(map[string]bool)
	for _, e := range all {
		if e.Kind == adminapi.ExpiryNode {
			isNode[e.Name] = true
		}
	}
	return slices.DeleteFunc(adminapi.MergeExpiries(all), func(e adminapi.Expiry) bool {
		return isClient(e) && isNode[e.Name] && e.UsedFrom == ""
	})
}

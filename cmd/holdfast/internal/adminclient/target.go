package adminclient

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

// clusterIdentity identifies a cluster. Names need not be unique, and the ID is empty on a node that has
// not joined yet.
type clusterIdentity struct{ name, id string }

func (s NodeStatus) identity() clusterIdentity { return clusterIdentity{s.Cluster, s.ClusterID} }

func (c clusterIdentity) String() string {
	if c.id == "" {
		return escape.Text(c.name)
	}
	return escape.Text(c.name + " (ID " + c.id + ")")
}

// matches reports whether nothing distinguishes the two clusters.
func (c clusterIdentity) matches(other clusterIdentity) bool {
	return c.name == other.name && (c.id == other.id || c.id == "" || other.id == "")
}

func (s NodeStatus) sameCluster(other NodeStatus) bool { return s.identity().matches(other.identity()) }

// header returns the request headers that make a node of any other cluster refuse.
func (c clusterIdentity) header() http.Header {
	h := make(http.Header)
	if c.name != "" {
		h.Set(adminapi.ClusterHeader, c.name)
	}
	if c.id != "" {
		h.Set(adminapi.ClusterIDHeader, c.id)
	}
	return h
}

// pin restricts all later requests to the cluster of node.
func (c *Client) pin(node NodeStatus) {
	if c.pinned.id == "" {
		c.pinned = node.identity()
	}
}

// header returns the request headers that name the required cluster, if there is one.
func (c *Client) header() http.Header {
	return cmp.Or(c.pinned, c.confirmed, clusterIdentity{name: c.ClusterName}).header()
}

// checkIdentity refuses a node of a cluster other than the named or pinned one.
func (c *Client) checkIdentity(s NodeStatus) error {
	switch {
	case c.ClusterName != "" && s.Cluster != c.ClusterName:
		return Errorf(ErrRefused, "the node belongs to cluster %s, but --cluster-name (HOLDFAST_CLUSTER_NAME) is %q: correct it or --admin-endpoints", escape.Text(s.Cluster), c.ClusterName)
	case c.pinned.name != "" && !c.pinned.matches(s.identity()):
		return Errorf(ErrRefused, "the node belongs to cluster %s, but the command began with %s: check --admin-endpoints", s.identity(), c.pinned)
	}
	return nil
}

// exclude replaces the status of each node that must not be used with the reason.
func (c *Client) exclude(ctx context.Context, statuses []NodeStatus) {
	verdicts := make(map[clusterIdentity]error)
	for i, s := range statuses {
		if !s.Responded() {
			continue
		}
		err, known := verdicts[s.identity()]
		if !known {
			if err = c.checkIdentity(s); err == nil {
				err = c.checkClientEndpoints(ctx, s, statuses)
			}
			verdicts[s.identity()] = err
		}
		if err != nil {
			statuses[i] = failedStatus(s.Endpoint, err)
		}
	}
}

// checkClientEndpoints refuses a node at a default address unless the client endpoints lead to its cluster.
func (c *Client) checkClientEndpoints(ctx context.Context, s NodeStatus, statuses []NodeStatus) error {
	if c.ClientEndpoints == "" || (s.ClusterID != "" && s.identity() == c.confirmed) {
		return nil
	}
	local := slices.DeleteFunc(slices.Clone(statuses), func(other NodeStatus) bool {
		return !other.Responded() || other.identity() != s.identity()
	})
	if err := c.servesEndpoints(ctx, local, c.ClientEndpoints); err != nil {
		return Errorf(ErrRefused, "not using this machine's cluster %s: %v; set --admin-endpoints (HOLDFAST_ADMIN_ENDPOINTS) to the nodes that you mean", escape.Text(s.Cluster), err)
	}
	c.confirmed = s.identity()
	return nil
}

// CheckOneCluster refuses to choose between clusters. A leaderless node with the same name and another ID
// is tolerated: it is left over from before a rebuild, and is never preferred to a node that has a leader.
func CheckOneCluster(statuses []NodeStatus) error {
	statuses = slices.DeleteFunc(slices.Clone(statuses), func(s NodeStatus) bool { return !s.Responded() })
	for i, a := range statuses {
		for _, b := range statuses[:i] {
			if a.Cluster != b.Cluster || (!a.sameCluster(b) && a.HasLeader() && b.HasLeader()) {
				both := fmt.Sprintf("%s belongs to cluster %s and %s to %s", b.Address, b.identity(), a.Address, a.identity())
				remedy := "list only one cluster in --admin-endpoints"
				if a.Cluster != b.Cluster {
					remedy += ", or select it with --cluster-name"
				} else {
					remedy += `; if these nodes should be one cluster, see "Two clusters" in the manual`
				}
				return Errorf(ErrRefused, "%s: %s", both, remedy)
			}
		}
	}
	return nil
}

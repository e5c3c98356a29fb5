package command

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/admin"
)

// clusterIdentity identifies a cluster. Names need not be unique, and the ID is empty on a node that has
// not joined yet.
type clusterIdentity struct{ name, id string }

func (s nodeStatus) identity() clusterIdentity { return clusterIdentity{s.Cluster, s.ClusterID} }

func (c clusterIdentity) String() string {
	if c.id == "" {
		return admin.Visible(c.name)
	}
	return admin.Visible(c.name + " (ID " + c.id + ")")
}

// matches reports whether nothing distinguishes the two clusters.
func (c clusterIdentity) matches(other clusterIdentity) bool {
	return c.name == other.name && (c.id == other.id || c.id == "" || other.id == "")
}

func (s nodeStatus) sameCluster(other nodeStatus) bool { return s.identity().matches(other.identity()) }

// header returns the request headers that make a node of any other cluster refuse.
func (c clusterIdentity) header() http.Header {
	h := make(http.Header)
	if c.name != "" {
		h.Set(admin.ClusterHeader, c.name)
	}
	if c.id != "" {
		h.Set(admin.ClusterIDHeader, c.id)
	}
	return h
}

// target decides which cluster an operator command may use. The command checks each node's status, which
// works with every version, and each request then names the cluster so that the node can check it again.
// The zero value accepts any cluster.
type target struct {
	name   string          // from --cluster-name
	pinned clusterIdentity // the cluster with which a change has begun

	// clientEndpoints returns HOLDFAST_ENDPOINTS if the admin addresses are only the defaults, else "".
	clientEndpoints func() string
	confirmed       clusterIdentity // known to be the cluster of clientEndpoints
}

// pin restricts all later requests to the cluster of node.
func (t *target) pin(node nodeStatus) {
	if t.pinned.id == "" {
		t.pinned = node.identity()
	}
}

// header returns the request headers that name the required cluster, if there is one.
func (t *target) header() http.Header {
	return cmp.Or(t.pinned, t.confirmed, clusterIdentity{name: t.name}).header()
}

// checkIdentity refuses a node of a cluster other than the named or pinned one.
func (t *target) checkIdentity(s nodeStatus) error {
	switch {
	case t.name != "" && s.Cluster != t.name:
		return failf(ExitRefused, "the node belongs to cluster %s, but --cluster-name (HOLDFAST_CLUSTER_NAME) is %q: correct it or --admin-endpoints", admin.Visible(s.Cluster), t.name)
	case t.pinned.name != "" && !t.pinned.matches(s.identity()):
		return failf(ExitRefused, "the node belongs to cluster %s, but the command began with %s: check --admin-endpoints", s.identity(), t.pinned)
	}
	return nil
}

// exclude replaces the status of each node that must not be used with the reason.
func (t *target) exclude(ctx context.Context, statuses []nodeStatus) {
	verdicts := make(map[clusterIdentity]error)
	for i, s := range statuses {
		if !s.responded() {
			continue
		}
		err, known := verdicts[s.identity()]
		if !known {
			if err = t.checkIdentity(s); err == nil {
				err = t.checkClientEndpoints(ctx, s, statuses)
			}
			verdicts[s.identity()] = err
		}
		if err != nil {
			statuses[i] = failedStatus(s.Address, err)
		}
	}
}

// checkClientEndpoints refuses a node at a default address unless the client endpoints lead to its cluster.
func (t *target) checkClientEndpoints(ctx context.Context, s nodeStatus, statuses []nodeStatus) error {
	if t.endpoints() == "" || s.ClusterID != "" && s.identity() == t.confirmed {
		return nil
	}
	local := slices.DeleteFunc(slices.Clone(statuses), func(other nodeStatus) bool {
		return !other.responded() || other.identity() != s.identity()
	})
	if err := servesEndpoints(ctx, local, t.endpoints()); err != nil {
		return failf(ExitRefused, "not using this machine's cluster %s: %v; set --admin-endpoints (HOLDFAST_ADMIN_ENDPOINTS) to the nodes that you mean", admin.Visible(s.Cluster), err)
	}
	t.confirmed = s.identity()
	return nil
}

func (t *target) endpoints() string {
	if t.clientEndpoints == nil {
		return ""
	}
	return t.clientEndpoints()
}

// fetchStatuses returns the status of every node in --admin-endpoints, or why it cannot be used.
func (o *adminClient) fetchStatuses(ctx context.Context, timeout time.Duration) []nodeStatus {
	statuses := fetchStatuses(ctx, o.admins, timeout)
	o.target.exclude(ctx, statuses)
	return statuses
}

// usableNodes returns the reachable nodes of the target cluster. There is at least one unless it fails.
func (o *adminClient) usableNodes(ctx context.Context) ([]nodeStatus, error) {
	statuses := pollUntilLeader(ctx, o.admins, func(s nodeStatus) bool { return o.target.checkIdentity(s) == nil })
	o.target.exclude(ctx, statuses)
	if !slices.ContainsFunc(statuses, nodeStatus.responded) {
		err := errNoUsableNode(statuses)
		if !isRefusal(err) && o.target.endpoints() != "" {
			err = failf(ExitUnavailable, "%v; %s applies only to lock commands, so set HOLDFAST_ADMIN_ENDPOINTS too", err, envEndpoints)
		}
		return nil, err
	}
	statuses = slices.DeleteFunc(statuses, func(s nodeStatus) bool { return !s.responded() })
	return statuses, checkOneCluster(statuses)
}

// checkOneCluster refuses to choose between clusters. A leaderless node with the same name and another ID
// is tolerated: it is left over from before a rebuild, and is never preferred to a node that has a leader.
func checkOneCluster(statuses []nodeStatus) error {
	for i, a := range statuses {
		for _, b := range statuses[:i] {
			if a.Cluster != b.Cluster || !a.sameCluster(b) && a.hasLeader() && b.hasLeader() {
				both := fmt.Sprintf("%s belongs to cluster %s and %s to %s", b.Address, b.identity(), a.Address, a.identity())
				remedy := "list only one cluster in --admin-endpoints"
				if a.Cluster != b.Cluster {
					remedy += ", or select it with --cluster-name"
				}
				return failf(ExitRefused, "%s: %s", both, remedy)
			}
		}
	}
	return nil
}

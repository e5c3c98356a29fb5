package admin

import "net/http"

// Request headers that restrict a request to one cluster. A node of any other cluster responds with 412
// and does nothing. They are headers rather than fields of a Change because they apply to every route,
// and because a node that does not know them must still accept the request.
const (
	ClusterHeader   = "Holdfast-Cluster"    // the cluster's name
	ClusterIDHeader = "Holdfast-Cluster-Id" // the cluster's ID, which distinguishes clusters with the same name
)

// checkCluster reports whether the request is meant for this node's cluster; if not, it has written the
// response. A node that has not joined yet has no ID to compare. The leader need not repeat the check for
// a forwarded change, because only members of its cluster can forward.
func (h *handler) checkCluster(w http.ResponseWriter, r *http.Request) bool {
	name, id := r.Header.Get(ClusterHeader), r.Header.Get(ClusterIDHeader)
	if name == "" && id == "" {
		return true
	}
	switch s := h.cfg.Node.Status(); {
	case name != "" && name != s.ClusterName:
		writeError(w, http.StatusPreconditionFailed, "node %s belongs to cluster %s, not %s: use a node of that cluster", s.NodeID, s.ClusterName, printable(name))
	case id != "" && s.ClusterID != "" && id != s.ClusterID:
		writeError(w, http.StatusPreconditionFailed, "node %s belongs to cluster %s with ID %s, not %s: use a node of that cluster", s.NodeID, s.ClusterName, s.ClusterID, printable(id))
	default:
		return true
	}
	return false
}

// changed returns the response to a successful change, which names the cluster that made it.
func (h *handler) changed(done Changed) result {
	s := h.cfg.Node.Status()
	done.Cluster, done.ClusterID = s.ClusterName, s.ClusterID
	return result{http.StatusOK, done}
}

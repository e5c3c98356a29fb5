package admin

import (
	"net/http"

	"github.com/holdfast-lock/holdfast/cluster/internal/web"
)

// Request headers that restrict a request to one cluster. A node of any other cluster responds with 412
// and does nothing. They are headers rather than fields of a Change because they apply to every route,
// and because a node that does not know them must still accept the request.
const (
	ClusterHeader   = web.ClusterHeader   // the cluster's name
	ClusterIDHeader = web.ClusterIDHeader // the cluster's ID, which distinguishes clusters with the same name
)

// checkCluster reports whether the request is meant for this node's cluster; if not, it has written the
// response. The leader need not repeat the check for a forwarded change, because only
// members of its cluster can forward.
func (h *handler) checkCluster(w http.ResponseWriter, r *http.Request) bool {
	err := web.CheckCluster(r, h.cfg.Node.Status)
	if err != nil {
		writeError(w, http.StatusPreconditionFailed, "%v", err)
	}
	return err == nil
}

// changed returns the response to a successful change, which names the cluster that made it.
func (h *handler) changed(done Changed) result {
	s := h.cfg.Node.Status()
	done.Cluster = s.ClusterName
	done.ClusterID = s.ClusterID
	return result{http.StatusOK, done}
}

package admin

import (
	"net/http"

	"github.com/holdfast-lock/holdfast/cluster/internal/web"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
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
func (h *handler) changed(done adminapi.Changed) result {
	s := h.cfg.Node.Status()
	done.Cluster = s.ClusterName
	done.ClusterID = s.ClusterID
	return result{http.StatusOK, done}
}

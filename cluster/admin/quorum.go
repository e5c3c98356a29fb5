package admin

import (
	"net/http"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

// serveQuorum reports which voters could take over. Before it reports a problem it waits for the next pings, so that a
// script that has just seen a node become ready is not told otherwise.
func (h *handler) serveQuorum(w http.ResponseWriter, r *http.Request) {
	voters := h.cfg.Node.Quorum()
	view := voters.View()

	// News of a link between two other voters takes a ping of theirs and one of this node's.
	for i := 0; i < 2 && len(view.Problems()) > 0; i++ {
		select {
		case <-time.After(quorum.Interval * 11 / 10):
			view = voters.View()
		case <-r.Context().Done():
			return
		}
	}

	problems := append([]string{}, view.Problems()...) // never null in JSON
	writeJSON(w, http.StatusOK, adminapi.Quorum{Tolerated: view.Tolerated(), Problems: problems})
}

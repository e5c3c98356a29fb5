package admin

import (
	"context"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

const (
	initPath = "/v1/init"

	// initTimeout limits one request, and so the permission of a caller that has vanished without closing its connection.
	initTimeout = 5 * time.Second
)

// initCluster lets empty nodes form a cluster while the request is open. It needs no leader, so it is never forwarded.
func (h *handler) initCluster(ctx context.Context, _ command) (adminapi.Changed, error) {
	ctx, cancel := context.WithTimeout(ctx, initTimeout)
	defer cancel()

	leader, err := h.cfg.Node.Init(ctx)
	if err != nil {
		return adminapi.Changed{}, err
	}
	if leader == "" {
		return adminapi.Changed{Done: adminapi.AlreadyFormed}, nil
	}
	return adminapi.Changed{Done: "the cluster has formed, and its leader is " + leader}, nil
}

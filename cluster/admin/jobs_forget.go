package admin

import (
	"context"
	"fmt"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/wire"
)

const forgetJobPath = "/v1/jobs/forget"

// forgetJob removes a job from every member's index. It writes the note even if this node lacks the job, because another
// member may still list it.
func (h *handler) forgetJob(ctx context.Context, cmd command) (adminapi.Changed, error) {
	key := cmd.Change.Key
	if err := wire.ValidKey(key); err != nil {
		return adminapi.Changed{}, fmt.Errorf("%w: %w", cluster.ErrRefused, err)
	}

	done := "forgot job " + escape.Text(key)
	if recorder, err := h.recorder(); err == nil && len(recorder.Job(key).Jobs) == 0 {
		done = "the leader lists no job " + escape.Text(key)
	}
	return adminapi.Changed{Done: done}, h.cfg.Clients.ForgetJob(ctx, key)
}

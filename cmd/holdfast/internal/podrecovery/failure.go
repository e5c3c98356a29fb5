package podrecovery

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
)

// withNextStep states once whether the nodes are stopped, and how to go on. It reads the StatefulSet again, because a patch
// can take effect although kubectl fails.
func (s *site) withNextStep(ctx context.Context, err error) error {
	failure := exit.Of(err)
	failure.Text = cmp.Or(failure.Text, "interrupted")
	// An earlier run or the operator may have stopped the nodes, although this run has not.
	cause := strings.TrimPrefix(failure.Text, recovery.NothingStopped)

	const choice = "repeat the command to go on, or add --give-up to start them with their old data"
	set, errRead := s.k.statefulSet(ctx, s.name)
	switch {
	case errRead != nil:
		failure.Text = cause + ". If the nodes are stopped, " + choice
	case set.isStopped():
		s.Say("warning: while %s is scaled to 0, an autoscaler can remove its machines, with any local volume on them", s.name)
		failure.Text = cause + ". The nodes are stopped"
		if !strings.Contains(cause, "--give-up") {
			failure.Text += ": " + choice
		}
	case set.usesRevertedDir():
		failure.Text += fmt.Sprintf(". The StatefulSet is scaled up with nodes that are recorded as reverted, and those can grant held keys: "+
			"%s, and repeat the command", s.stopAdvice())
	case s.ctx.Err() != nil && s.started != "" && set.settings().lineage() == s.started:
		failure.Text += ". The nodes have been started: a repeat, without any --reverted, prints the final steps"
	}
	return &failure
}

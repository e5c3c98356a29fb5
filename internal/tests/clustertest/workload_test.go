//go:build integration

package clustertest

import (
	"fmt"
	"slices"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/verify"
)

// TestWorkloadFallsBack runs the clients of shared locks against a cluster with one member of the last
// release, as a drill during an upgrade would. An old leader refuses their hello and a new one their
// limits, and they must get exclusive locks from both.
func TestWorkloadFallsBack(t *testing.T) {
	t.Parallel()
	c := New(t, 3, steadyTimeouts...)
	c.Nodes[0].Program = releasedBinary(t)
	c.Start()
	c.WaitReady()
	l := startLoad(t, c, seed(t), 0, 0, 0, func(w *verify.Workload) {
		w.Sharers, w.Semaphores, w.ReadWrite = 8, []string{"semaphore"}, []string{"readwrite"}
	})
	for _, leader := range c.Nodes[:2] {
		Eventually(t, func() error {
			c.promote(leader) // again after an election
			if !slices.ContainsFunc(l.rec.History().Ops, func(op verify.Op) bool { return op.Result == verify.Acquired && op.Server == leader.ID }) {
				return fmt.Errorf("%s has granted nothing", leader.ID)
			}
			return nil
		})
	}
	h := l.calm()
	l.verify(h)
	for i := range h.Ops {
		if op := &h.Ops[i]; op.Result == verify.Acquired && op.Limit > 1 || op.Result == verify.Released && op.Delay > 0 {
			t.Errorf("%v, which the old member cannot apply", op)
		}
	}
}

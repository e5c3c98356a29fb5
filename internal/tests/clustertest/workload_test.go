//go:build integration

package clustertest

import (
	"errors"
	"slices"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/verify"
)

// TestWorkloadFallsBack runs the clients of shared locks against a cluster with a member whose version is unknown,
// because it has been down since the others started. The leader refuses their limits, and they must get exclusive locks.
func TestWorkloadFallsBack(t *testing.T) {
	t.Parallel()
	c := Start(t, 3, SteadyTimeouts...)
	c.WaitReady()
	for _, n := range c.Nodes {
		n.Kill()
	}
	c.Nodes[0].Start()
	c.Nodes[1].Start()
	c.WaitLeader()
	l := startLoad(t, c, seed(t), 0, 0, 0, func(w *verify.Workload) {
		w.Sharers, w.Semaphores, w.ReadWrite = 8, []string{"semaphore"}, []string{"readwrite"}
	})
	Eventually(t, func() error {
		isGrant := func(op verify.Op) bool { return op.Result == verify.Acquired }
		if !slices.ContainsFunc(l.rec.History().Ops, isGrant) {
			return errors.New("nothing was granted")
		}
		return nil
	})
	h := l.calm()
	l.verify(h)
	for i := range h.Ops {
		if op := &h.Ops[i]; op.Result == verify.Acquired && op.Limit > 1 || op.Result == verify.Released && op.Delay > 0 {
			t.Errorf("%v, which the absent member may be unable to apply", op)
		}
	}
}

package cluster

import (
	"errors"
	"testing"
)

// A target that gets no entries is refused however often it is asked for, and no proposal is rejected meanwhile.
func TestTransferToAStalledNodePausesNothing(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		rpcs := scriptRPCs(c)
		c.start()
		lead, stalled := c.leader(), c.follower()
		restore := rpcs.withholdLog(stalled)
		c.grant("a")
		term, _ := lead.f.current()
		for range 2 {
			result := make(chan error, 1)
			go func() { result <- lead.n.HandOver(t.Context(), stalled.cfg.NodeID) }()
			eventually(t, "the transfer to end", func() bool {
				if p := lead.propose(term.epoch, term.base, grantOp("b")); p.err != nil {
					t.Fatalf("a proposal during the transfer: %v", p.err)
				}
				return len(result) > 0
			})
			if err := <-result; !errors.Is(err, ErrRefused) {
				t.Fatalf("transfer: %v", err)
			}
		}
		restore()
		c.handOver(stalled)
		if now := c.leader(); now != stalled {
			t.Errorf("%s leads, want %s", now.cfg.NodeID, stalled.cfg.NodeID)
		}
	})
}

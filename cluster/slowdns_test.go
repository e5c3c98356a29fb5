package cluster

import (
	"context"
	"net"
	"testing"
	"time"
)

// The first attempt succeeds although every lookup of the new member's name takes longer than a probe may.
func TestAddMemberWithSlowDNS(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1).start()
	c.grant("a")
	leader, added := c.nodes[0].n, c.join("n2").start()
	host, port, _ := net.SplitHostPort(added.cfg.PeerAddr)
	leader.dialer.Resolve = func(ctx context.Context, _ string) ([]net.IPAddr, error) { // unused so far
		select {
		case <-time.After(probeTimeout * 3 / 2):
			return []net.IPAddr{{IP: net.ParseIP(host)}}, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	if err := leader.AddMember(t.Context(), "n2", "n2.test:"+port); err != nil {
		t.Error(err)
	}
}

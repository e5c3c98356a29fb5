package cluster

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// The first attempt succeeds although every lookup of the new member's name takes longer than a probe may.
func TestAddMemberWithSlowDNS(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 1).start()
		c.grant("a")
		leader, added := c.nodes[0].n, c.join("n2")
		leader.dialer.Resolve = func(ctx context.Context, _ string) ([]net.IPAddr, error) { // unused so far
			select {
			case <-time.After(peers.ProbeTimeout * 3 / 2):
				return []net.IPAddr{{IP: net.ParseIP(added.host())}}, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		connect := leader.dialer.Connect
		leader.dialer.Connect = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if tcp.HasHostname(addr) { // like the default, it waits for a lookup
				if _, err := leader.dialer.Resolve(ctx, addr); err != nil {
					return nil, err
				}
				addr = added.cfg.PeerAddr
			}
			return connect(ctx, network, addr)
		}
		added.start()
		if err := leader.AddMember(t.Context(), "n2", "n2.test:7421"); err != nil {
			t.Error(err)
		}
	})
}

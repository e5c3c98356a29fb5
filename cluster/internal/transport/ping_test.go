package transport

import (
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

func TestPings(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		caller, peer := newTestStream(t, n2, "test", serverid.ClusterID{}), newTestStream(t, n1, "test", serverid.ClusterID{})
		peer.Start()
		p := caller.NewPinger(t.Context(), n1, peer.cfg.Addr)
		ping := func(size int) error {
			req, resp := strings.Repeat("x", size), ""
			err := p.Ping(req, &resp)
			if err == nil && resp != req {
				t.Fatalf("%d bytes came back instead of %d", len(resp), size)
			}
			return err
		}
		// The limit applies to each message, and the Pinger connects again after an error.
		for i, size := range []int{1, maxControl / 2, maxControl / 2, maxControl / 2, 2 * maxControl, 1} {
			if err := ping(size); (err != nil) != (size > maxControl) {
				t.Fatalf("ping %d of %d bytes: %v", i, size, err)
			}
		}
	})
}

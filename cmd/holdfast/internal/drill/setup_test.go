package drill

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"testing"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/rotation"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// cuttingConn closes itself after each write that cutsAfter accepts, so that no reply arrives.
type cuttingConn struct {
	net.Conn
	cutsAfter func(written []byte) bool
}

func (c cuttingConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if c.cutsAfter(b) {
		_ = c.Close()
	}
	return n, err
}

// An election on a busy cluster can leave the outcome of any acquire unknown, also before the drill's first fault.
func TestUnknownOutcomeDoesNotPreventTheDrill(t *testing.T) {
	for _, key := range []string{rotation.DrillKey, "/holder3", "/kept"} {
		t.Run(key, func(t *testing.T) {
			onSite(t, "kill-follower", func(s *site) {
				var wasCut atomic.Bool
				cutsAfter := func(written []byte) bool {
					return bytes.Contains(written, []byte(key)) && !wasCut.Swap(true)
				}
				dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
					conn, err := s.Net.Host(virtual.ClientHost).Dial(ctx, network, addr)
					return cuttingConn{conn, cutsAfter}, err
				}
				s.cfg.Production = true
				s.cfg.machine.options = append(s.cfg.machine.options, client.WithDialer(dial))

				if _, err := s.expect(Passed); err != nil || !wasCut.Load() {
					s.t.Errorf("the drill ended with %v; a connection was cut: %v", err, wasCut.Load())
				}
			})
		})
	}
}

// Package places forwards to package [tcp], which replaces it.
//
// This package is not designed for other programs: do not build on it (see docs/compatibility.md).
//
// Deprecated: Use github.com/holdfast-lock/holdfast/wire/tcp.
package places

import (
	"context"
	"net"
	"syscall"
	"time"

	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// Silence is the dead-peer timeout.
//
// Deprecated: Use [tcp.DeadPeerTimeout].
const Silence = tcp.DeadPeerTimeout

// KeepAlive is the keepalive configuration that [New] uses. It starts as a copy of [tcp.KeepAlive].
//
// Deprecated: Use [tcp.KeepAlive].
var KeepAlive = tcp.KeepAlive

// EndSilent sets TCP_USER_TIMEOUT on Linux.
//
// Deprecated: Use [tcp.SetUserTimeout].
func EndSilent(network, addr string, c syscall.RawConn) error {
	return tcp.SetUserTimeout(network, addr, c)
}

// IsName reports whether the host in endpoint is a name rather than an IP address.
//
// Deprecated: Use [tcp.HasHostname].
func IsName(endpoint string) bool { return tcp.HasHostname(endpoint) }

// Places is a [tcp.Dialer] with the earlier method names.
//
// Deprecated: Use [tcp.Dialer].
type Places tcp.Dialer

// New returns a Places with an empty cache.
//
// Deprecated: Use [tcp.NewDialer].
func New(fallbackDelay time.Duration) *Places {
	return (*Places)(tcp.NewDialerWithKeepAlive(fallbackDelay, KeepAlive))
}

// Dial calls [tcp.Dialer.Dial].
func (p *Places) Dial(ctx context.Context, endpoint string) (net.Conn, error) {
	return (*tcp.Dialer)(p).Dial(ctx, endpoint)
}

// LookUp calls [tcp.Dialer.Refresh].
func (p *Places) LookUp(ctx context.Context, endpoint string) {
	(*tcp.Dialer)(p).Refresh(ctx, endpoint)
}

// Last calls [tcp.Dialer.Cached].
func (p *Places) Last(endpoint string) []string { return (*tcp.Dialer)(p).Cached(endpoint) }

// Doubt calls [tcp.Dialer.Invalidate].
func (p *Places) Doubt(endpoint string) { (*tcp.Dialer)(p).Invalidate(endpoint) }

// Note calls [tcp.Dialer.Remember].
func (p *Places) Note(endpoint, addr string) { (*tcp.Dialer)(p).Remember(endpoint, addr) }

// Package seam lets this module's tests, its commands and package holdfasttest reach what public packages keep
// unexported, so that they add nothing to the public API.
// Each variable is set by the init function of the package that it names.
// The package imports only the standard library, because the client depends on it; hence the untyped values.
package seam

import (
	"context"
	"crypto/tls"
	"net"
	"time"
)

// ClientClock returns a client.Option that replaces the clock of all leases and deadlines. The default clock
// reads the kernel's, which testing/synctest does not control.
var ClientClock func(now func() time.Duration) any

// ClientNetwork returns a client.Option with which the client resolves names and connects through a *tcp.Dialer.
// client.WithDialer would leave the names to the dialer.
var ClientNetwork func(dialer any) any

// HeldLock returns the *client.Lock that a *client.Client holds with a token. The pointer is nil if there is none.
var HeldLock func(client any, token uint64) any

// VirtualFrontEnd changes a *frontend.Config so that the front end uses neither the kernel's raw clock nor epoll.
var VirtualFrontEnd func(config any)

// FrontEndGate changes a *frontend.Config without TLS so that the front end learns from overloadedAt when a handshake
// gate before its listener was last overloaded.
var FrontEndGate func(config any, overloadedAt func() time.Time)

// VirtualPort makes a *secure.Port compute one handshake at a time, however many cores the machine has. It returns the
// port's configuration, which may be changed before the first connection.
var VirtualPort func(port any) *tls.Config

// WorkloadHTTPDial makes the HTTP clients of a *verify.Workload connect with dial.
var WorkloadHTTPDial func(workload any, dial func(ctx context.Context, addr string) (net.Conn, error))

// RawSession returns a *clustertest.Conn on conn that reports failures to t, a testing.TB.
var RawSession func(t any, conn net.Conn, version2 bool) any

// Rebuild writes a backup.Manifest and its *fsm.Table as the new data directory of a single-node cluster. It uses DataDir,
// NodeID, AdvertisePeerAddr and LogStore of a cluster.Config. The cluster starts with the pause, unless that is 0.
var Rebuild func(config, manifest, table any, pause time.Duration) error

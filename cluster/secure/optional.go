package secure

// This file lets an admin port that has no CA of its own learn who calls it, from the certificates of the other ports.

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/internal/handshake"
)

// Issuers are the ports of a node whose CAs issue the certificates of members and of clients. Either may be nil.
type Issuers struct{ Peer, Client *Port }

// Listener wraps the listener of an HTTP server that has no CA, so that a caller may present a certificate. The
// handshake does not verify that certificate: IsMember and Port.Identity do.
//
// own is the server's own TLS configuration. If it is nil, the server speaks plain HTTP, and also HTTPS with the peer
// port's certificate if there is one. Use StateOf, because net/http does not know that such a connection has TLS.
func (is Issuers) Listener(ln net.Listener, own *Port) net.Listener {
	switch {
	case own != nil:
		return &optionalListener{Listener: ln, issuers: is, server: own, gate: own.gate}
	case is.Peer != nil:
		log := cmp.Or(is.Peer.reloader.Log, slog.Default()).With("port", "admin")
		gate := handshake.NewGate(log, runtime.GOMAXPROCS(0))
		return &optionalListener{Listener: ln, issuers: is, server: is.Peer, gate: gate, allowsPlain: true}
	}
	return ln
}

// IsMember reports whether the caller has presented a certificate that the peer port accepts from a node at one of
// the hosts, and that the access file does not revoke.
func (is Issuers) IsMember(state *tls.ConnectionState, hosts []string) bool {
	if is.Peer == nil || state == nil {
		return false
	}
	chain := state.PeerCertificates
	if is.Peer.verify(chain, x509.ExtKeyUsageClientAuth, time.Now()) != nil {
		return false
	}

	name, _ := NameOf(chain[0]) // a certificate without a name cannot be revoked
	isRevoked := chain[0].NotBefore.Before(is.Peer.reloader.access.Load().RevokedBefore(name))
	return !isRevoked && IsNode(chain[0]) && ValidFor(chain[0], hosts) == nil
}

// cas returns the current CAs of both ports, or nil if they have none.
func (is Issuers) cas() *x509.CertPool {
	var pool *x509.CertPool
	for _, p := range []*Port{is.Peer, is.Client} {
		switch {
		case p == nil || !p.Asks():
		case pool == nil:
			pool = p.current.Load().cas.Clone()
		default:
			pool.AppendCertsFromPEM(p.current.Load().caFile)
		}
	}
	return pool
}

type optionalListener struct {
	net.Listener
	issuers     Issuers
	server      *Port // has the server's certificate
	gate        *handshake.Gate
	allowsPlain bool
}

func (l *optionalListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if l.allowsPlain {
		return &eitherConn{Conn: raw, listener: l}, nil
	}
	gated, config := l.admit(raw)
	return tls.Server(&httpsConn{Conn: gated}, config), nil
}

// admit returns what to pass to tls.Server.
func (l *optionalListener) admit(raw net.Conn) (net.Conn, *tls.Config) {
	config := l.server.current.Load().config.Clone()
	// The request names the CAs, so that a browser does not offer its user's other certificates.
	config.ClientCAs = l.issuers.cas()
	if config.ClientCAs != nil {
		config.ClientAuth = tls.RequestClientCert
	}
	return l.gate.Admit(raw, config, handshake.Waits)
}

// eitherConn is a connection whose first byte decides whether it has TLS. The first Read waits for that byte, so the
// server's deadlines and connection limits apply to a silent caller.
type eitherConn struct {
	net.Conn
	listener *optionalListener
	decided  bool                     // only Read uses it
	secured  atomic.Pointer[tls.Conn] // nil without TLS
}

func (c *eitherConn) Read(b []byte) (int, error) {
	if c.decided || len(b) == 0 {
		return c.stream().Read(b)
	}

	if _, err := io.ReadFull(c.Conn, b[:1]); err != nil {
		return 0, err
	}
	c.decided = true
	if b[0] != tlsHandshakeRecord {
		return 1, nil
	}

	gated, config := c.listener.admit(c.Conn)
	c.secured.Store(tls.Server(&resumedConn{Conn: gated}, config))
	return c.stream().Read(b)
}

func (c *eitherConn) Write(b []byte) (int, error) { return c.stream().Write(b) }
func (c *eitherConn) Close() error                { return c.stream().Close() }

// CloseWrite lets net/http deliver a refusal to a caller that is still sending its request.
func (c *eitherConn) CloseWrite() error {
	if half, ok := c.stream().(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// stream returns the connection that carries HTTP.
func (c *eitherConn) stream() net.Conn {
	if t := c.secured.Load(); t != nil {
		return t
	}
	return c.Conn
}

// resumedConn gives TLS the first byte of its handshake, which eitherConn has consumed.
type resumedConn struct {
	net.Conn
	resumed bool
}

func (c *resumedConn) Read(b []byte) (int, error) {
	if c.resumed || len(b) == 0 {
		return c.Conn.Read(b)
	}
	c.resumed = true
	b[0] = tlsHandshakeRecord
	return 1, nil
}

// StateOf returns the TLS state of a connection from Issuers.Listener that could also have been plain. It returns nil
// for any other connection.
func StateOf(c net.Conn) *tls.ConnectionState {
	either, ok := c.(*eitherConn)
	if !ok || either.secured.Load() == nil {
		return nil
	}
	return new(either.secured.Load().ConnectionState())
}

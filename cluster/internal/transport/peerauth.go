package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"

	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// acceptTLS runs the accepting side of the TLS handshake, if TLS is configured.
func (s *Stream) acceptTLS(c *peerConn) (net.Conn, error) {
	if s.cfg.TLS == nil {
		return c, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	defer cancel()
	t := s.cfg.TLS.Server(c)
	return tlsConn{t}, secure.Handshake(ctx, t)
}

// dialTLS runs the dialing side. The certificate must be valid for the dialed host.
func (s *Stream) dialTLS(ctx context.Context, c *peerConn, hostport string) (net.Conn, error) {
	if s.cfg.TLS == nil {
		return c, nil
	}
	host, _, err := net.SplitHostPort(hostport)
	if err != nil {
		return nil, err
	}
	t := s.cfg.TLS.Client(c, host)
	return tlsConn{t}, secure.Handshake(ctx, t)
}

// tlsConn closes without sending close_notify, which can block raft for 5 s if the peer is gone.
type tlsConn struct{ *tls.Conn }

func (c tlsConn) Close() error { return c.NetConn().Close() }

// verifyPeer checks that the dialer's certificate belongs to the node it claims to be. An unlisted node may
// probe and ask to join. For anything else, an authenticated peer must list it.
func (s *Stream) verifyPeer(c net.Conn, h *hello) (welcomeCode, string) {
	if s.cfg.TLS == nil {
		return welcomeOK, ""
	}

	cert := certificateOf(c)
	if cert == nil || !secure.IsNode(cert) {
		return refusedCert, "its certificate is not a node certificate: it must name its host and allow both server and client authentication"
	}

	listed, reported := s.cfg.Handler.Hosts(h.from.Node)
	openToUnlisted := h.purpose == purposeProbe || h.purpose == purposeJoin
	if len(listed) == 0 && openToUnlisted {
		return welcomeOK, ""
	}
	if err := secure.ValidFor(cert, append(listed, reported...)); err != nil {
		return refusedCert, fmt.Sprintf("its certificate is not valid for node %s: %v", h.from.Node, err)
	}
	return welcomeOK, ""
}

// verifyAddr checks that the certificate is valid for the address that a joining node advertises.
func (s *Stream) verifyAddr(c net.Conn, addr string) error {
	if s.cfg.TLS == nil {
		return nil
	}
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return err
	}
	return secure.ValidFor(certificateOf(c), []string{host})
}

// fromNode reports whether the dialer has a node certificate. Without TLS, every dialer counts as a node.
func (s *Stream) fromNode(c net.Conn) bool {
	cert := certificateOf(c)
	hasNodeCert := cert != nil && secure.IsNode(cert)
	return s.cfg.TLS == nil || hasNodeCert
}

// certificateOf returns the certificate of the other side, or nil if it has none or the connection has no TLS.
func certificateOf(c net.Conn) *x509.Certificate {
	if t, ok := c.(tlsConn); ok {
		if certs := t.ConnectionState().PeerCertificates; len(certs) > 0 {
			return certs[0]
		}
	}
	return nil
}

package cluster

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// With TLS on the peer port, a certificate of the right CA is not enough to be a peer:
// clients may have one too. A node proves itself by a certificate that is valid for the
// host under which it is listed, whichever side dials.

// acceptTLS runs the accepting side of TLS, where the port speaks it.
func (s *peerStream) acceptTLS(c *peerConn) (net.Conn, error) {
	if s.tls == nil {
		return c, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	defer cancel()
	t := s.tls.Server(c)
	return tlsConn{t}, secure.Handshake(ctx, t)
}

// dialTLS runs the calling side. The certificate must be valid for the host dialled.
func (s *peerStream) dialTLS(ctx context.Context, c *peerConn, hostport string) (net.Conn, error) {
	if s.tls == nil {
		return c, nil
	}
	host, _, err := net.SplitHostPort(hostport)
	if err != nil {
		return nil, err
	}
	t := s.tls.Client(c, host)
	return tlsConn{t}, secure.Handshake(ctx, t)
}

// tlsConn closes at once. TLS would first say goodbye, for up to 5 s to a peer that is
// gone, and raft would wait with it.
type tlsConn struct{ *tls.Conn }

func (c tlsConn) Close() error { return c.NetConn().Close() }

// vouch decides whether the certificate of a caller is that of the node it says it
// is. A node that is not listed here may ask how we are and to be taken in, but speak
// raft only as one that is listed by nodes we know.
func (s *peerStream) vouch(c net.Conn, h *hello) (welcomeCode, string) {
	if s.tls == nil {
		return welcomeOK, ""
	}
	cert := certificateOf(c)
	if cert == nil || !secure.IsNode(cert) {
		return refusedCert, "its certificate is not made for a node: it must name its host, and be good for servers and for clients"
	}
	hosts, heard := s.hosts(h.from.Node)
	if len(hosts) == 0 && (h.purpose == purposeProbe || h.purpose == purposeJoin) {
		return welcomeOK, ""
	}
	if err := secure.ValidFor(cert, append(hosts, heard...)); err != nil {
		return refusedCert, fmt.Sprintf("it is not proven to be %s: %v", h.from.Node, err)
	}
	return welcomeOK, ""
}

// vouchAddr checks the address at which a node wants to be reached.
func (s *peerStream) vouchAddr(c net.Conn, addr string) error {
	if s.tls == nil {
		return nil
	}
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return err
	}
	return secure.ValidFor(certificateOf(c), []string{host})
}

// fromNode says whether a connection is a node's: with TLS by its certificate, otherwise it is taken for one.
func (s *peerStream) fromNode(c net.Conn) bool {
	cert := certificateOf(c)
	return s.tls == nil || cert != nil && secure.IsNode(cert)
}

func certificateOf(c net.Conn) *x509.Certificate {
	if t, ok := c.(tlsConn); ok {
		if certs := t.ConnectionState().PeerCertificates; len(certs) > 0 {
			return certs[0]
		}
	}
	return nil
}

// hostsOf is where a node is listed: in the peer list and, as members come and go, in
// the newest configuration. heard is where those have it that are listed here, each of which
// proved who it is when it was asked: a node that was away while the members changed would
// turn a new leader away, and with it the log that says who that is.
func (n *Node) hostsOf(node string) (hosts, heard []string) {
	hostOf := func(p Peer) []string {
		if host, _, err := net.SplitHostPort(p.Addr); err == nil && p.ID == node {
			return []string{host}
		}
		return nil
	}
	for _, p := range n.cfg.Peers {
		hosts = append(hosts, hostOf(p)...)
	}
	if r := n.raft.Load(); r != nil {
		for _, s := range r.GetConfiguration().Configuration().Servers {
			if _, p, err := serverPeer(s); err == nil {
				hosts = append(hosts, hostOf(p)...)
			}
		}
	}
	n.heard.Range(func(_, servers any) bool {
		for _, s := range servers.([]serverInfo) {
			if _, p, err := serverPeer(raft.Server{Address: raft.ServerAddress(s.Addr)}); err == nil {
				heard = append(heard, hostOf(p)...)
			}
		}
		return true
	})
	return hosts, heard
}

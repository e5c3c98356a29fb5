package transport

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
	"github.com/holdfast-lock/holdfast/internal/testutil/certtest"
)

// No certificate but that of the claimed node gets a connection through to raft.
func TestOnlyNodesReachRaft(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := newTestStream(t, n1, "test", serverid.ClusterID{})
		p := certtest.New(t, s.cfg.Logger)
		s.cfg.TLS = p.Port("n1", "127.0.0.1")
		s.cfg.Handler = fakeHandler{listed: map[string][]string{"n2": {"n2.example"}}, reported: map[string][]string{"n4": {"n2.example"}}}
		reached := make(chan net.Conn, 64)
		s.Start()
		go func() {
			for {
				conn, err := s.Accept()
				if err != nil {
					return
				}
				reached <- conn
			}
		}()

		foreign, err := secure.NewCA("foreign", time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		frameOf := func(node string) []byte {
			h := hello{purpose: purposeRaft, name: "test", from: serverid.Name{Node: node, Incarnation: 1}, to: n1}
			return append(h.encode(), []byte("raft's own bytes")...)
		}
		frame := frameOf("n2")
		hosts := []string{"n2.example"}
		for name, pair := range map[string]secure.Pair{
			"foreign CA":                  p.Must(foreign.Node("n2", hosts, time.Hour)),
			"expired":                     p.Must(p.CA.Node("n2", hosts, -time.Minute)),
			"of another host":             p.Must(p.CA.Node("n2", []string{"n3.example", "127.0.0.1"}, time.Hour)),
			"of no host":                  p.Must(p.CA.Node("n2", nil, time.Hour)),
			"a client's, named as a node": p.Must(p.CA.Client("n2", time.Hour)),
			"a client's, named as a host": p.Must(p.CA.Client("n2.example", time.Hour)),
			"none":                        {},
		} {
			for _, node := range []string{"n2", "n4"} { // listed here, and by others
				if sendOverTLS(t, p, s.cfg.Addr, pair, frameOf(node)) {
					t.Errorf("certificate %s of %s: welcome", name, node)
				}
			}
		}
		plain := bubble.Dial(t, bubble.Loopback, s.cfg.Addr)
		_, _ = plain.Write(frame)
		if welcomed(plain) {
			t.Error("without TLS: welcome")
		}
		select {
		case <-reached:
			t.Fatal("an unauthenticated connection reached raft")
		default:
		}
		// Only a node can keep this one from bootstrapping a cluster.
		claiming := hello{purpose: purposeRaft, cluster: serverid.ClusterID{1}, name: "test", from: n2, to: n1}
		if sendOverTLS(t, p, s.cfg.Addr, p.Must(p.CA.Client("n2", time.Hour)), claiming.encode()); s.claim.Load() != nil {
			t.Error("a client has claimed this node for a cluster")
		}
		if sendOverTLS(t, p, s.cfg.Addr, p.Must(p.CA.Node("n9", []string{"n9.example"}, time.Hour)), claiming.encode()); s.claim.Load() == nil {
			t.Error("a node's claim was not recorded")
		}
		for node, want := range map[string]bool{"n2": true, "n4": true, "n5": false} {
			if sendOverTLS(t, p, s.cfg.Addr, p.Must(p.CA.Node("n2", hosts, time.Hour)), frameOf(node)) != want {
				t.Fatalf("the right certificate, of %s: welcome %v", node, !want)
			}
			if want {
				_ = (<-reached).Close()
			}
		}
	})
}

// sendOverTLS presents a certificate, sends b and reports whether the handshake succeeded.
func sendOverTLS(t *testing.T, p *certtest.Issuer, addr string, pair secure.Pair, b []byte) bool {
	t.Helper()
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(p.Must(p.CA.Pair()).Cert)
	conf := &tls.Config{RootCAs: pool}
	if pair.Cert != nil {
		cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
		if err != nil {
			t.Fatal(err)
		}
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
	}
	raw := bubble.Dial(t, bubble.Loopback, addr)
	conn := tls.Client(raw, conf)
	conf.ServerName = "127.0.0.1"
	_, _ = conn.Write(b)
	return welcomed(conn)
}

func welcomed(c net.Conn) bool {
	defer c.Close()
	_ = c.SetReadDeadline(time.Now().Add(10 * time.Second))
	body, err := readHandshake(c)
	if err != nil {
		return false
	}
	w, err := decodeWelcome(body)
	return err == nil && w.code == welcomeOK
}

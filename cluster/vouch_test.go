package cluster

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// papers issues and reads certificates for a test.
type papers struct {
	t      *testing.T
	dir    string
	ca     *secure.CA
	keeper *secure.Keeper
}

func newPapers(t *testing.T, log *slog.Logger) *papers {
	t.Helper()
	ca, err := secure.NewCA("test", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	p := &papers{t: t, dir: t.TempDir(), ca: ca, keeper: &secure.Keeper{Log: log}}
	p.save("ca", p.must(ca.Pair()))
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); p.keeper.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-done })
	return p
}

func (p *papers) must(pair secure.Pair, err error) secure.Pair {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
	return pair
}

func (p *papers) save(name string, pair secure.Pair) secure.Files {
	p.t.Helper()
	f, err := pair.Save(p.dir, name)
	if err != nil {
		p.t.Fatal(err)
	}
	f.CA = filepath.Join(p.dir, "ca.pem")
	return f
}

// port is the peer port's TLS with a certificate for these hosts.
func (p *papers) port(name string, hosts ...string) *secure.Port {
	p.t.Helper()
	port, err := p.keeper.Port("peer", p.save(name, p.must(p.ca.Node(name, hosts, time.Hour))), secure.Required, tls.VersionTLS13)
	if err != nil {
		p.t.Fatal(err)
	}
	return port
}

func TestClusterOverTLS(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	p := newPapers(t, c.nodes[0].cfg.Logger)
	for _, tn := range c.nodes {
		tn.cfg.PeerTLS = p.port(tn.cfg.NodeID, "127.0.0.1")
	}
	c.start()
	c.grant("a")
	c.voters(c.nodes...)

	// A lost disk is replaced over TLS too.
	lost := c.nodes[2]
	lost.kill()
	lost.wipe()
	lost.start()
	c.voters(c.nodes...)
	c.grant("b")

	// The CA and all certificates are replaced while the nodes run: first both CAs are
	// trusted, then everybody gets a new certificate, then the old CA goes.
	caFile := filepath.Join(p.dir, "ca.pem")
	old, err := os.ReadFile(caFile)
	if err != nil {
		t.Fatal(err)
	}
	next, err := secure.NewCA("next", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	pair := p.must(next.Pair())
	rotate := func(what string, text []byte) {
		t.Helper()
		p.save("ca", secure.Pair{Cert: text, Key: pair.Key})
		p.keeper.Look()
		c.grant(what)
	}
	rotate("both", append(old, pair.Cert...))
	p.ca = next
	for _, tn := range c.nodes {
		p.save(tn.cfg.NodeID, p.must(next.Node(tn.cfg.NodeID, []string{"127.0.0.1"}, time.Hour)))
	}
	p.keeper.Look()
	rotate("new", pair.Cert)
	c.voters(c.nodes...)
	if p.keeper.Stale() != 0 {
		t.Error("some files are not in use")
	}
}

// TestOnlyNodesReachRaft: whatever a stranger shows, raft does not get its connection.
func TestOnlyNodesReachRaft(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	p := newPapers(t, c.nodes[0].cfg.Logger)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	id := &identity{Self: serverid.Name{Node: "n1", Incarnation: 7}, ClusterName: "test"}
	s := newPeerStream(id, id.Self.At(ln.Addr().String()), ln, 32, c.nodes[0].cfg.Logger)
	s.tls = p.port("n1", "127.0.0.1")
	s.hosts = func(node string) ([]string, []string) {
		return map[string][]string{"n2": {"n2.example"}}[node], map[string][]string{"n4": {"n2.example"}}[node]
	}
	reached := make(chan net.Conn, 64)
	s.start()
	defer func() { _ = s.Close(); s.wg.Wait() }()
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
		h := hello{purpose: purposeRaft, name: "test", from: serverid.Name{Node: node, Incarnation: 1}, to: serverid.Name{Node: "n1", Incarnation: 7}}
		return append(h.encode(), []byte("raft's own bytes")...)
	}
	frame := frameOf("n2")
	n2 := []string{"n2.example"}
	for name, pair := range map[string]secure.Pair{
		"foreign CA":                  p.must(foreign.Node("n2", n2, time.Hour)),
		"run out":                     p.must(p.ca.Node("n2", n2, -time.Minute)),
		"of another host":             p.must(p.ca.Node("n2", []string{"n3.example", "127.0.0.1"}, time.Hour)),
		"of no host":                  p.must(p.ca.Node("n2", nil, time.Hour)),
		"a client's, named as a node": p.must(p.ca.Client("n2", time.Hour)),
		"a client's, named as a host": p.must(p.ca.Client("n2.example", time.Hour)),
		"none":                        {},
	} {
		for _, node := range []string{"n2", "n4"} { // listed here, and by others
			if sendOverTLS(t, p, ln.Addr().String(), pair, frameOf(node)) {
				t.Errorf("certificate %s of %s: welcome", name, node)
			}
		}
	}
	plain, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	_, _ = plain.Write(frame)
	if welcomed(plain) {
		t.Error("without TLS: welcome")
	}
	select {
	case <-reached:
		t.Fatal("a stranger's connection reached raft")
	default:
	}
	// Only a node can keep this one from founding a cluster.
	claiming := hello{purpose: purposeRaft, cluster: serverid.ClusterID{1}, name: "test", from: serverid.Name{Node: "n2", Incarnation: 1}, to: serverid.Name{Node: "n1", Incarnation: 7}}
	if sendOverTLS(t, p, ln.Addr().String(), p.must(p.ca.Client("n2", time.Hour)), claiming.encode()); s.claim.Load() != nil {
		t.Error("a client has claimed this node for a cluster")
	}
	if sendOverTLS(t, p, ln.Addr().String(), p.must(p.ca.Node("n9", []string{"n9.example"}, time.Hour)), claiming.encode()); s.claim.Load() == nil {
		t.Error("a node's claim was not heard")
	}
	for node, want := range map[string]bool{"n2": true, "n4": true, "n5": false} {
		if sendOverTLS(t, p, ln.Addr().String(), p.must(p.ca.Node("n2", n2, time.Hour)), frameOf(node)) != want {
			t.Fatalf("the right certificate, of %s: welcome %v", node, !want)
		}
		if want {
			_ = (<-reached).Close()
		}
	}
}

// sendOverTLS shows a certificate, sends the bytes and tells whether it was let in.
func sendOverTLS(t *testing.T, p *papers, addr string, pair secure.Pair, b []byte) bool {
	t.Helper()
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(p.must(p.ca.Pair()).Cert)
	conf := &tls.Config{RootCAs: pool}
	if pair.Cert != nil {
		cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
		if err != nil {
			t.Fatal(err)
		}
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
	}
	raw, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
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

// TestOneAddressCannotTakeAllPlaces: connections that say nothing keep out nobody, nor others of
// their own address.
func TestOneAddressCannotTakeAllPlaces(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	id := &identity{Self: serverid.Name{Node: "n1", Incarnation: 7}, ClusterName: "test"}
	s := newPeerStream(id, id.Self.At(ln.Addr().String()), ln, 128, c.nodes[0].cfg.Logger)
	s.probe = func() probeAnswer { return probeAnswer{} }
	s.start()
	defer func() { _ = s.Close(); s.wg.Wait() }()
	dial := func(host byte) net.Conn {
		t.Helper()
		conn, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, host)}}).Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	h := hello{purpose: purposeProbe, name: "test", from: serverid.Name{Node: "n2", Incarnation: 1}, to: serverid.Name{Node: "n1", Incarnation: 0}}
	welcome := func(host byte, want bool) {
		t.Helper()
		conn := dial(host)
		_, _ = conn.Write(h.encode())
		if got := welcomed(conn); got != want {
			t.Errorf("from 127.0.0.%d: welcome %v, want %v", host, got, want)
		}
	}
	for range maxUnproven / 4 {
		dial(1)
	}
	welcome(1, true)
	welcome(2, true)
	for host := range byte(5) { // many who say nothing hold up nobody who speaks
		for range maxUnproven / 4 {
			dial(10 + host)
		}
	}
	welcome(2, true)
}

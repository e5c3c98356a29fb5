package virtual

import (
	"crypto/tls"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

const certificateLife = 365 * 24 * time.Hour

// pki is a cluster's certificate authority.
type pki struct {
	t      *testing.T
	dir    string
	ca     *secure.CA
	caFile string
	caller *tls.Config // of the client "tester"
}

func newPKI(t *testing.T) *pki {
	ca, err := secure.NewCA("test", certificateLife)
	check(t, err)
	p := &pki{t: t, dir: t.TempDir(), ca: ca}
	pair, err := ca.Pair()
	check(t, err)
	p.caFile = p.save("ca", pair).Cert
	pair, err = ca.Client("tester", certificateLife)
	check(t, err)
	p.caller, err = secure.Caller(p.save("tester", pair))
	check(t, err)
	return p
}

func (p *pki) save(name string, pair secure.Pair) secure.Files {
	files, err := pair.Save(p.dir, name)
	check(p.t, err)
	files.CA = p.caFile
	return files
}

// secure configures TLS on all ports of a node.
func (p *pki) secure(n *Node) {
	pair, err := p.ca.Node(n.ID, []string{n.Host}, certificateLife)
	check(p.t, err)
	files, cfg := p.save(n.ID, pair), &n.Config
	cfg.Admin.Files = &secure.Reloader{Log: cfg.Admin.Logger}
	port := func(name string, demand secure.Demand) *secure.Port {
		port, err := cfg.Admin.Files.Port(name, files, demand, tls.VersionTLS13)
		check(p.t, err)
		return port
	}
	cfg.FrontEnd.TLS, cfg.Cluster.PeerTLS = port("client", secure.Required), port("peer", secure.Required)
	cfg.Admin.TLS = port("admin", secure.IfGiven)
	cfg.FrontEnd.TLS.SimulateHandshakeCost(func() { sleep.For(p.t.Context(), time.Duration(n.handshake.Load())) })
}

// SetHandshakeTime sets how long the node computes for each further TLS handshake on its client and HTTP ports, also
// after a restart. It computes one at a time, unless the cluster has a [HandshakeModel].
func (n *Node) SetHandshakeTime(d time.Duration) { n.handshake.Store(int64(d)) }

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

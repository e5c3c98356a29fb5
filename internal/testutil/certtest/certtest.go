// Package certtest issues certificates for tests of the peer port.
package certtest

import (
	"context"
	"crypto/tls"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// Issuer issues and loads certificates for a test.
type Issuer struct {
	t        *testing.T
	Dir      string
	CA       *secure.CA
	Reloader *secure.Reloader
}

// New creates a CA in a temporary directory, and a reloader that runs until the test ends.
func New(t *testing.T, log *slog.Logger) *Issuer {
	t.Helper()
	ca, err := secure.NewCA("test", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	p := &Issuer{t: t, Dir: t.TempDir(), CA: ca, Reloader: &secure.Reloader{Log: log}}
	p.Save("ca", p.Must(ca.Pair()))
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); p.Reloader.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-done })
	return p
}

// Must fails the test if issuing a certificate failed.
func (p *Issuer) Must(pair secure.Pair, err error) secure.Pair {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
	return pair
}

// Save writes a certificate and its key into Dir.
func (p *Issuer) Save(name string, pair secure.Pair) secure.Files {
	p.t.Helper()
	f, err := pair.Save(p.Dir, name)
	if err != nil {
		p.t.Fatal(err)
	}
	f.CA = filepath.Join(p.Dir, "ca.pem")
	return f
}

// Port returns the TLS configuration of a peer port with a certificate for the given hosts.
func (p *Issuer) Port(name string, hosts ...string) *secure.Port {
	p.t.Helper()
	port, err := p.Reloader.Port("peer", p.Save(name, p.Must(p.CA.Node(name, hosts, time.Hour))), secure.Required, tls.VersionTLS13)
	if err != nil {
		p.t.Fatal(err)
	}
	return port
}

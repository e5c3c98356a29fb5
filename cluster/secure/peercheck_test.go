package secure

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

const (
	serverAuth = x509.ExtKeyUsageServerAuth
	clientAuth = x509.ExtKeyUsageClientAuth

	peerHost = "n1.example"
)

// peerPair issues a certificate for the hosts, which are separated by spaces.
func (fx *fixture) peerPair(ca *CA, hosts string, usages ...x509.ExtKeyUsage) Pair {
	c := template("n1", 3*time.Hour)
	c.DNSNames = strings.Fields(hosts)
	c.ExtKeyUsage = usages
	return fx.must(ca.issue(c))
}

func (fx *fixture) peerPort(pair Pair) *Port {
	fx.t.Helper()
	p, err := fx.reloader.Port("peer", fx.save("node", pair), Required, tls.VersionTLS13)
	if err != nil {
		fx.t.Fatal(err)
	}
	p.SetPeerHost(peerHost)
	return p
}

// trust replaces the CA file.
func (fx *fixture) trust(cas ...*CA) {
	var bundle Pair
	for _, ca := range cas {
		bundle.Cert = append(bundle.Cert, fx.must(ca.Pair()).Cert...)
	}
	fx.save("ca", bundle)
}

// wantInUse polls until a failure would be reported, and checks the port's certificate and the number of stale sets.
func (fx *fixture) wantInUse(p *Port, pair Pair, stale int) {
	fx.t.Helper()
	fx.reloader.Look()
	fx.reloader.Look()
	if !bytes.Equal(p.current.Load().cert.Leaf.Raw, firstBlock(pair.Cert, "CERTIFICATE")) {
		fx.t.Errorf("another certificate is in use:\n%s", &fx.log)
	}
	if fx.reloader.Stale() != stale || len(fx.reloader.Rejections("n1")) != stale {
		fx.t.Errorf("%d stale and %v rejected, want %d", fx.reloader.Stale(), fx.reloader.Rejections("n1"), stale)
	}
}

func TestPeerCertificateRenewal(t *testing.T) {
	for name, tc := range map[string]struct {
		hosts   string
		usages  []x509.ExtKeyUsage
		otherCA bool
		refusal string
	}{
		"both usages":   {hosts: peerHost, usages: []x509.ExtKeyUsage{serverAuth, clientAuth}},
		"no usages":     {hosts: peerHost},
		"any usage":     {hosts: peerHost, usages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}},
		"wildcard":      {hosts: "*.example"},
		"before a move": {hosts: "new.example " + peerHost},
		"only a server": {hosts: peerHost, usages: []x509.ExtKeyUsage{serverAuth}, refusal: "usage clientAuth"},
		"only a client": {hosts: peerHost, usages: []x509.ExtKeyUsage{clientAuth}, refusal: "usage serverAuth"},
		"no host":       {refusal: "no DNS name"},
		"another host":  {hosts: "n2.example", refusal: "not valid for " + peerHost},
		"another CA":    {hosts: peerHost, otherCA: true, refusal: "unknown authority"},
	} {
		t.Run(name, func(t *testing.T) {
			fx := newFixture(t)
			old := fx.peerPair(fx.ca, peerHost)
			p := fx.peerPort(old)
			issuer := fx.ca
			if tc.otherCA {
				issuer = fx.newCA()
			}
			renewed := fx.peerPair(issuer, tc.hosts, tc.usages...)
			fx.save("node", renewed)
			if tc.refusal == "" {
				fx.wantInUse(p, renewed, 0)
				return
			}

			fx.wantInUse(p, old, 1)
			if !strings.Contains(fx.log.String(), tc.refusal) {
				t.Errorf("the log lacks the cause:\n%s", &fx.log)
			}
			restarted := fx.peerPort(renewed)
			if err := restarted.CheckPeerCertificate(); err == nil || !strings.Contains(err.Error(), tc.refusal) {
				t.Errorf("at a start: %v", err)
			}

			corrected := fx.peerPair(fx.ca, peerHost)
			fx.save("node", corrected)
			fx.wantInUse(p, corrected, 0)
		})
	}
}

func TestClientPortNeedsNoPeerCertificate(t *testing.T) {
	fx := newFixture(t)
	p := fx.port(Required)
	public := fx.peerPair(fx.newCA(), "locks.example", serverAuth)
	fx.save("node", public)
	fx.wantInUse(p, public, 0)
}

func TestPeerCertificateIsKeptOnlyWhileAccepted(t *testing.T) {
	for name, invalidateOld := range map[string]func(*fixture){
		"it expires":        func(*fixture) { time.Sleep(2 * time.Hour) },
		"its CA is removed": func(fx *fixture) { fx.trust(fx.newCA()) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(t *testing.T) {
				fx := newFixture(t)
				old := fx.must(fx.ca.Node("n1", []string{peerHost}, time.Hour))
				p := fx.peerPort(old)
				renewed := fx.peerPair(fx.ca, peerHost, serverAuth)
				fx.save("node", renewed)
				fx.wantInUse(p, old, 1)

				invalidateOld(fx)
				fx.reloader.Look()
				if !bytes.Equal(p.current.Load().cert.Leaf.Raw, firstBlock(renewed.Cert, "CERTIFICATE")) {
					t.Error("the old certificate has outlasted the first poll")
				}
				if !strings.Contains(fx.log.String(), "will refuse this node's certificate") {
					t.Errorf("no warning at the first poll:\n%s", &fx.log)
				}
				fx.wantInUse(p, renewed, 0)
			})
		})
	}
}

func TestPeerCARotationInAnyOrder(t *testing.T) {
	for _, order := range []string{"add renew remove", "renew add remove", "renew remove", "remove renew"} {
		t.Run(order, func(t *testing.T) {
			fx := newFixture(t)
			old := fx.peerPair(fx.ca, peerHost)
			p := fx.peerPort(old)
			next := fx.newCA()
			renewed := fx.peerPair(next, peerHost)
			actions := map[string]func(){
				"add":    func() { fx.trust(fx.ca, next) },
				"renew":  func() { fx.save("node", renewed) },
				"remove": func() { fx.trust(next) },
			}

			steps := strings.Fields(order)
			for i, step := range steps {
				actions[step]()
				switch {
				case i < slices.Index(steps, "renew"):
					fx.wantInUse(p, old, 0)
				case i == 0: // the certificate waits for its CA
					fx.wantInUse(p, old, 1)
				default:
					fx.wantInUse(p, renewed, 0)
				}
			}
		})
	}
}

func TestAllFilesReplacedBeforeTheirValidity(t *testing.T) {
	// issueAt returns a new CA and its certificate, from a machine whose clock is ahead by the given times.
	issueAt := func(caAhead, certAhead time.Duration) (ca *CA, pair Pair) {
		bubble.Run(t, func(t *testing.T) {
			fx := newFixture(t)
			time.Sleep(caAhead)
			ca = fx.newCA()
			time.Sleep(certAhead - caAhead)
			pair = fx.peerPair(ca, peerHost)
		})
		return ca, pair
	}

	const ahead = 2 * time.Hour
	for _, caAhead := range []time.Duration{0, ahead} {
		next, renewed := issueAt(caAhead, ahead)
		bubble.Run(t, func(t *testing.T) {
			fx := newFixture(t)
			old := fx.peerPair(fx.ca, peerHost)
			p := fx.peerPort(old)
			fx.trust(next)
			fx.save("node", renewed)
			fx.wantInUse(p, old, 1)

			caIsValid := caAhead == 0
			revoked := p.CheckPeerCertificate() != nil
			warned := strings.Contains(fx.log.String(), "will refuse this node's certificate")
			if revoked != caIsValid || warned != caIsValid {
				t.Errorf("new CA valid: %v, old one revoked: %v, warned: %v", caIsValid, revoked, warned)
			}

			time.Sleep(ahead)
			fx.wantInUse(p, renewed, 0)
		})
	}
}

func TestCAFileTakesEffectBesideABadCertificate(t *testing.T) {
	for name, spoil := range map[string]func(*fixture){
		"refused by peers": func(fx *fixture) { fx.save("node", fx.peerPair(fx.ca, peerHost, serverAuth)) },
		"expired":          func(fx *fixture) { fx.save("node", fx.must(fx.ca.Node("n1", nil, -time.Minute))) },
		"empty":            func(fx *fixture) { fx.save("node", Pair{}) },
		"missing":          func(fx *fixture) { _ = os.Remove(fx.save("node", Pair{}).Cert) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(t *testing.T) {
				fx := newFixture(t)
				leaked := fx.newCA()
				fx.trust(fx.ca, leaked)
				old := fx.peerPair(fx.ca, peerHost)
				p := fx.peerPort(old)
				addr, handshakes := fx.serve(p)
				conf, err := Caller(fx.save("evicted", fx.peerPair(leaked, "n3.example")))
				if err != nil {
					t.Fatal(err)
				}
				conf.ServerName = peerHost
				evicted := connect(t, addr, conf)

				spoil(fx)
				fx.trust()
				fx.wantInUse(p, old, 1)
				if err := errors.Join(echo(evicted), <-handshakes); err != nil || !p.Asks() {
					t.Fatalf("an empty CA file took effect: %v", err)
				}

				fx.wantLogged("the previous version stays in use")

				fx.trust(fx.ca)
				fx.wantInUse(p, old, 1)
				fx.wantLogged("the previous certificate and key stay in use")
				if echo(evicted) == nil {
					t.Error("a connection outlived its CA")
				}
				if echo(connect(t, addr, conf)) == nil || <-handshakes == nil {
					t.Error("a certificate of the removed CA was accepted")
				}
			})
		})
	}
}

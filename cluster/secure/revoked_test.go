package secure

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

// setRules has the Reloader load or reload an access file.
func (fx *fixture) setRules(text string) {
	fx.t.Helper()
	path := filepath.Join(fx.dir, "access.yaml")
	err := os.WriteFile(path, []byte(text+"\n"), 0o600)
	if err == nil && fx.reloader.access.Load() == nil {
		_, err = fx.reloader.Access(path)
	}
	if err != nil {
		fx.t.Fatal(err)
	}
	fx.reloader.Look()
}

// presented returns the state of a connection on which a client has presented a certificate.
func (fx *fixture) presented(p Pair) *tls.ConnectionState {
	fx.t.Helper()
	certs, err := x509.ParseCertificates(firstBlock(p.Cert, "CERTIFICATE"))
	if err != nil {
		fx.t.Fatal(err)
	}
	return &tls.ConnectionState{PeerCertificates: certs}
}

func TestRevokedCertificateIsRefused(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		fx := newFixture(t)
		p := fx.port(IfGiven)
		fx.setRules("clients: {leaked, other}")
		addr, handshakes := fx.serve(p)
		old := fx.caller("leaked")
		leaked, other := connect(t, addr, old), connect(t, addr, fx.caller("other"))
		if err := errors.Join(echo(leaked), <-handshakes, echo(other), <-handshakes); err != nil {
			t.Fatal(err)
		}

		before := time.Now().Add(time.Second - Backdate)
		fx.setRules("clients: {leaked, other}\nrevoked-certificates: {leaked: " + before.Format(time.RFC3339) + "}")
		if echo(leaked) == nil {
			t.Error("the open connection has survived")
		}
		if err := echo(connect(t, addr, old)); err == nil || !strings.Contains(err.Error(), "bad certificate") {
			t.Errorf("a new connection got %v, want a TLS alert", err)
		}
		if _, err := p.Identity(fx.presented(fx.must(fx.ca.Client("leaked", time.Hour)))); err == nil {
			t.Error("a request on an open HTTPS connection was accepted")
		}
		if err := echo(other); err != nil {
			t.Errorf("another client was disconnected: %v", err)
		}
		fx.ca = fx.ca.WithNotBefore(before)
		if err := echo(connect(t, addr, fx.caller("leaked"))); err != nil {
			t.Errorf("the new certificate was refused: %v", err)
		}
	})
}

// A client may have the same name as a node. Revoking it must not partition the cluster.
func TestRevocationSparesThePeerPort(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		fx := newFixture(t)
		files := fx.save("node", fx.must(fx.ca.Node("n1", []string{"127.0.0.1"}, time.Hour)))
		p, err := fx.reloader.Port(peerPort, files, Required, tls.VersionTLS13)
		if err != nil {
			t.Fatal(err)
		}
		fx.setRules("clients: {n2}")
		addr, handshakes := fx.serve(p)
		peer := fx.caller("n2")
		open := connect(t, addr, peer)
		if err := errors.Join(echo(open), <-handshakes); err != nil {
			t.Fatal(err)
		}

		fx.setRules("clients: {n2}\nrevoked-certificates: {n2: " + time.Now().Format(time.RFC3339) + "}")
		if err := echo(open); err != nil {
			t.Errorf("the open connection was closed: %v", err)
		}
		if err := echo(connect(t, addr, peer)); err != nil {
			t.Errorf("a new connection was refused: %v", err)
		}
	})
}

func TestRevocationTimes(t *testing.T) {
	want := time.Date(2030, 1, 2, 0, 0, 0, 0, time.UTC)
	for text, valid := range map[string]bool{
		"2030-01-02T00:00:00Z": true, `"2030-01-02T01:00:00+01:00"`: true, "2030-01-02": true, "Jan  2 00:00:00 2030 GMT": true,
		"notBefore=Jan  2 00:00:00 2030 GMT": true, "notAfter=Jan  2 00:00:00 2030 GMT": false,
		"2030-01-02 00:00:00Z": true, `"2030-01-02 00:00:00Z"`: true, "2030-01-02 00:00:00": true,
		"notBefore=2030-01-02 00:00:00Z": true, "notAfter=2030-01-02 00:00:00Z": false, "2030-02-30 00:00:00Z": false,
		"": false, "true": false, "2030": false, "now": false, "[2030-01-02]": false, "{}": false,
	} {
		rules, err := ParseAccess([]byte("clients: {}\nrevoked-certificates:\n  a: " + text))
		if (err == nil) != valid {
			t.Errorf("%q: error %v", text, err)
		} else if valid && !rules.RevokedBefore("a").Equal(want) {
			t.Errorf("%q was read as %v", text, rules.RevokedBefore("a"))
		}
	}
}

package client

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	crand "crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"math/big"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/client/internal/script"
	"github.com/holdfast-lock/holdfast/internal/clientconf"
	"github.com/holdfast-lock/holdfast/wire"
)

func TestRejectedCertificates(t *testing.T) {
	certs, _ := testCertificate()
	bubble(t, func(t *testing.T) {
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			g := newGranter(t, &tls.Config{Certificates: certs, ClientAuth: tls.RequireAndVerifyClientCert, MaxVersion: version})
			for want, conf := range map[string]*tls.Config{"failed to verify": {}, "remote error": {InsecureSkipVerify: true}} {
				_, err := g.open(WithTLS(conf))
				wantErr(t, err, ErrUnavailable, ErrTLS)
				if errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), want) {
					t.Errorf("%s: %v", tls.VersionName(version), err)
				}
			}
		}
	})
}

func TestTLSRejectionEndsOnlyTheFirstDiscovery(t *testing.T) {
	requireTLS := func(wire.Request) wire.Reply { return wire.Reply{Op: wire.OpRefused, Code: wire.CodeForbidden} }
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		w.run("a:1", asLeader)
		cl, _, err := w.timeOpen("a:1")
		if err != nil {
			t.Fatal(err)
		}
		w.run("a:1", requireTLS)
		_, _, err = w.timeOpen("a:1")
		wantErr(t, err, ErrUnavailable, ErrTLS)

		cl.lock()
		cl.sessions[0].abort(errNoReply)
		cl.unlock()
		synctest.Wait()
		time.AfterFunc(2*time.Second, func() { w.run("a:1", asLeader) })
		if err := cl.Ping(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestOverTLS(t *testing.T) {
	certs, pool := testCertificate()
	bubble(t, func(t *testing.T) {
		g := newGranter(t, &tls.Config{Certificates: certs})
		mine := &tls.Config{RootCAs: pool}
		acquireRelease(t, g.client(t, WithTLS(mine)), "k")
		asked := 0
		acquireRelease(t, g.client(t, WithTLSFrom(func() (*tls.Config, error) {
			switch asked++; asked {
			case 1:
				return nil, errors.New("the CA's file is being replaced")
			case 2:
				return nil, nil
			}
			return mine, nil
		})), "k")
		acquireRelease(t, newGranter(t, nil).client(t, WithTLS(nil)), "k")
		otherPool := x509.NewCertPool()
		otherPool.AddCert(otherCA(t))
		for name, conf := range map[string]*tls.Config{
			"system CAs": {}, "another CA": {RootCAs: otherPool}, "another name": {RootCAs: pool, ServerName: "elsewhere.example.org"},
		} {
			if _, err := g.open(WithTLS(conf)); !errors.Is(err, ErrTLS) {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// otherCA returns a CA that has signed no server certificate.
func otherCA(t *testing.T) *x509.Certificate {
	key, err := ecdsa.GenerateKey(elliptic.P256(), crand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	tmpl := &x509.Certificate{SerialNumber: big.NewInt(1), IsCA: true, BasicConstraintsValid: true, NotAfter: time.Now().Add(time.Hour)}
	raw, err := x509.CreateCertificate(crand.Reader, tmpl, tmpl, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	ca, err := x509.ParseCertificate(raw)
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

func TestTLSVerifiesNameNotAddress(t *testing.T) {
	certs, pool := testCertificate()
	bubble(t, func(t *testing.T) {
		g := newGranter(t, &tls.Config{Certificates: certs})
		hosts := map[string]string{"example.com": "127.0.0.2", "other.test": "127.0.0.1"}
		for name, valid := range map[string]bool{"example.com": true, "other.test": false} {
			cl, err := newClient([]string{name}, []Option{WithTLS(&tls.Config{RootCAs: pool}), withClock(testClock()), withDNS(0, hosts, g.dial)})
			if err != nil {
				t.Fatal(err)
			}
			leader, err := cl.dialer.handshake(t.Context(), target{Name: name + ":7420"})
			if err == nil {
				_ = leader.conn.Close()
			}
			if valid && err != nil || !valid && !errors.As(err, new(x509.HostnameError)) {
				t.Errorf("%s: %v", name, err)
			}
			cl.Close()
		}
	})
}

// testCertificate returns the certificate of package httptest, which is valid for example.com and 127.0.0.1, and a
// pool that trusts it. Call it outside a bubble.
func testCertificate() ([]tls.Certificate, *x509.CertPool) {
	srv := httptest.NewTLSServer(nil)
	defer srv.Close()
	pool := x509.NewCertPool()
	pool.AddCert(srv.Certificate())
	return srv.TLS.Certificates, pool
}

// The CA file is deleted. Later the node gets a certificate from another CA, which the file should have brought.
func TestKeptTLSFilesAreReported(t *testing.T) {
	certs, _ := testCertificate()
	file := writeInHome(t, "ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certs[0].Certificate[0]})))
	files, err1 := clientconf.FollowTLS(file, "", "")
	_, renewed, err2 := script.NewTLS("127.0.0.1")
	if err := errors.Join(err1, err2, os.Remove(file)); err != nil {
		t.Fatal(err)
	}
	bubble(t, func(t *testing.T) {
		var override atomic.Pointer[tls.Config]
		g := newGranter(t, &tls.Config{
			Certificates:       certs,
			GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return override.Load(), nil },
		})
		var log strings.Builder
		cl := g.client(t, WithTLSFrom(files.Config), WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		disconnect(cl)
		acquireRelease(t, cl, "k")

		override.Store(renewed)
		disconnect(cl)
		wantText(t, cl.Ping(t.Context()), "failed to verify", file)
		cl.Close()
		if n := strings.Count(log.String(), `msg="using the last valid`); n != 1 {
			t.Errorf("%d warnings:\n%s", n, &log)
		}
	})
}

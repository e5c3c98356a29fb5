package secure

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture is a directory of certificates and a Reloader that loads them.
type fixture struct {
	t        *testing.T
	dir      string
	ca       *CA
	reloader Reloader
	log      bytes.Buffer
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	fx := &fixture{t: t, dir: bubble.TempDir(t)}
	fx.reloader.Log = slog.New(slog.NewTextHandler(&fx.log, nil))
	fx.ca = fx.newCA()
	fx.save("ca", fx.must(fx.ca.Pair()))
	return fx
}

func (fx *fixture) newCA() *CA {
	fx.t.Helper()
	ca, err := NewCA("test", 10*time.Hour)
	if err != nil {
		fx.t.Fatal(err)
	}
	return ca
}

func (fx *fixture) must(p Pair, err error) Pair {
	fx.t.Helper()
	if err != nil {
		fx.t.Fatal(err)
	}
	return p
}

func (fx *fixture) save(name string, p Pair) Files {
	fx.t.Helper()
	f, err := p.Save(fx.dir, name)
	if err != nil {
		fx.t.Fatal(err)
	}
	f.CA = filepath.Join(fx.dir, "ca.pem")
	return f
}

func (fx *fixture) port(demand Demand) *Port {
	fx.t.Helper()
	p, err := fx.reloader.Port("client", fx.save("node", fx.must(fx.ca.Node("n1", []string{"127.0.0.1"}, time.Hour))), demand, tls.VersionTLS13)
	if err != nil {
		fx.t.Fatal(err)
	}
	return p
}

// serve runs a TLS echo server and sends the result of each handshake on the returned channel.
func (fx *fixture) serve(p *Port) (addr string, handshakes chan error) {
	fx.t.Helper()
	ln := bubble.Listen(fx.t)
	handshakes = make(chan error, 16)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			raw, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				c := p.Server(raw)
				defer c.Close()
				err := Handshake(context.Background(), c)
				handshakes <- err
				if err == nil {
					_, _ = io.Copy(c, c)
				}
			}()
		}
	}()
	fx.t.Cleanup(func() { _ = ln.Close(); <-done })
	return ln.Addr().String(), handshakes
}

func (fx *fixture) caller(name string) *tls.Config {
	fx.t.Helper()
	conf, err := Caller(fx.save(name, fx.must(fx.ca.Client(name, time.Hour))))
	if err != nil {
		fx.t.Fatal(err)
	}
	conf.ServerName = "127.0.0.1"
	return conf
}

// echo sends a byte and reads it back.
func echo(c net.Conn) error {
	_ = c.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := c.Write([]byte{7}); err != nil {
		return err
	}
	_, err := io.ReadFull(c, make([]byte, 1))
	return err
}

func connect(t *testing.T, addr string, conf *tls.Config) *tls.Conn {
	t.Helper()
	return tls.Client(bubble.Dial(t, bubble.Loopback, addr), conf)
}

// An unauthenticated peer cannot make the node buffer an arbitrarily large handshake.
func TestLongHandshake(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		fx := newFixture(t)
		addr, handshakes := fx.serve(fx.port(Required))
		big := fx.must(fx.ca.Client("big", time.Hour))
		cert, err := tls.X509KeyPair(big.Cert, big.Key)
		if err != nil {
			t.Fatal(err)
		}
		for len(cert.Certificate) < 200 { // a chain of 100 KB
			cert.Certificate = append(cert.Certificate, cert.Certificate[0])
		}
		pool := x509.NewCertPool()
		pool.AppendCertsFromPEM(fx.must(fx.ca.Pair()).Cert)
		c := connect(t, addr, &tls.Config{RootCAs: pool, ServerName: "127.0.0.1",
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }})
		_ = echo(c)
		if err := <-handshakes; !errors.Is(err, errLongHandshake) {
			t.Errorf("a handshake of 100 KB ended with %v", err)
		}
	})
}

func TestOnlyTLS13(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		fx := newFixture(t)
		addr, handshakes := fx.serve(fx.port(Required))
		conf := fx.caller("old")
		conf.MaxVersion = tls.VersionTLS12
		if err := echo(connect(t, addr, conf)); err == nil || <-handshakes == nil {
			t.Error("TLS 1.2 was accepted")
		}
	})
}

func TestNameOf(t *testing.T) {
	for name, tc := range map[string]struct {
		cert x509.Certificate
		want string // empty: refused
	}{
		"DNS name":  {x509.Certificate{DNSNames: []string{"app.example"}}, "app.example"},
		"two names": {x509.Certificate{DNSNames: []string{"app.example", "root.example"}}, ""},
		"no name":   {x509.Certificate{}, ""},
	} {
		got, err := NameOf(&tc.cert)
		if got != tc.want || (err == nil) != (tc.want != "") {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	for cn, good := range map[string]bool{"billing": true, "jobs für 2026": true, " billing": false, "bill\ning": false, "a\u202eb": false, strings.Repeat("n", 256): false} {
		c := x509.Certificate{DNSNames: []string{"other"}}
		c.Subject.CommonName = cn
		if got, err := NameOf(&c); (err == nil) != good || good && got != cn {
			t.Errorf("%q: %q, %v", cn, got, err)
		}
	}
}

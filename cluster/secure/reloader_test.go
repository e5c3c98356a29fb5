package secure

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

// Once a CA is no longer trusted, its clients lose their open connections and cannot reconnect, not
// even by resuming a TLS session.
func TestCAChangeDisconnectsOldClients(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		fx := newFixture(t)
		p := fx.port(Required)
		addr, handshakes := fx.serve(p)
		conf := fx.caller("old")
		conf.ClientSessionCache = tls.NewLRUClientSessionCache(8)
		first := connect(t, addr, conf)
		if err := errors.Join(echo(first), <-handshakes); err != nil {
			t.Fatal(err)
		}
		second := connect(t, addr, conf)
		if err := errors.Join(echo(second), <-handshakes); err != nil {
			t.Fatal(err)
		}
		if second.ConnectionState().DidResume {
			t.Error("a session was resumed")
		}

		// Switch to another client CA. The server keeps its certificate, so the old client has no reason
		// to disconnect by itself.
		next := fx.newCA()
		fx.save("ca", fx.must(next.Pair()))
		fx.reloader.Look()
		for _, c := range []net.Conn{first, second} {
			if err := echo(c); err == nil {
				t.Error("a session outlived the CA of its client")
			}
		}
		if err := echo(connect(t, addr, conf)); err == nil || <-handshakes == nil {
			t.Error("the old client was able to reconnect")
		}
		pair := fx.must(next.Client("new", time.Hour))
		cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
		if err != nil {
			t.Fatal(err)
		}
		conf = conf.Clone()
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
		c := connect(t, addr, conf)
		if err := errors.Join(echo(c), <-handshakes); err != nil {
			t.Errorf("the new client: %v", err)
		}
		if !strings.Contains(fx.log.String(), "no longer trusted") {
			t.Errorf("no warning was logged:\n%s", fx.log.String())
		}
	})
}

// A connection outlives the expiry of its certificate, even across a reload. If several certificates
// have expired, renewing the first must not disconnect the others.
func TestExpiredCertificateKeepsItsConnection(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		fx := newFixture(t)
		p := fx.port(Required)
		addr, handshakes := fx.serve(p)
		short := fx.must(fx.ca.Client("short", 5*time.Second))
		cert, err := tls.X509KeyPair(short.Cert, short.Key)
		if err != nil {
			t.Fatal(err)
		}
		conf := fx.caller("any")
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
		c := connect(t, addr, conf)
		if err := errors.Join(echo(c), <-handshakes); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Until(cert.Leaf.NotAfter) + time.Second)
		fx.save("node", fx.must(fx.ca.Node("n1", []string{"127.0.0.1"}, time.Hour)))
		fx.reloader.Look()
		if err := echo(c); err != nil {
			t.Errorf("disconnected by a reload of the node's certificate: %v", err)
		}
		if err := echo(connect(t, addr, conf)); err == nil || <-handshakes == nil {
			t.Error("an expired certificate was accepted")
		}
	})
}

// Kubernetes updates a volume by swapping the directory symlink that the files point through.
func TestKubernetesReplacesFiles(t *testing.T) {
	fx := newFixture(t)
	volume := t.TempDir()
	publish := func(name string, pair Pair) {
		t.Helper()
		data := filepath.Join(volume, name)
		err := errors.Join(os.Mkdir(data, 0o700),
			os.WriteFile(filepath.Join(data, "tls.crt"), pair.Cert, 0o600), os.WriteFile(filepath.Join(data, "tls.key"), pair.Key, 0o600),
			os.Symlink(name, filepath.Join(volume, "..new")), os.Rename(filepath.Join(volume, "..new"), filepath.Join(volume, "..data")))
		if err != nil {
			t.Fatal(err)
		}
	}
	publish("..1", fx.must(fx.ca.Node("n1", nil, time.Hour)))
	for _, f := range []string{"tls.crt", "tls.key"} {
		if err := os.Symlink(filepath.Join("..data", f), filepath.Join(volume, f)); err != nil {
			t.Fatal(err)
		}
	}
	p, err := fx.reloader.Port("client", Files{Cert: filepath.Join(volume, "tls.crt"), Key: filepath.Join(volume, "tls.key")}, Required, tls.VersionTLS13)
	if err != nil {
		t.Fatal(err)
	}
	before := p.Expires()
	publish("..2", fx.must(fx.ca.Node("n1", nil, 2*time.Hour)))
	fx.reloader.Look()
	if got := p.Expires().Sub(before); got < 50*time.Minute {
		t.Errorf("the certificate in use expires %v later", got)
	}
}

// Invalid or mismatched files leave the previous version in use, including the interval in which only
// one file of a pair has been replaced.
func TestInvalidFilesKeepPreviousVersion(t *testing.T) {
	fx := newFixture(t)
	p := fx.port(Required)
	good := p.Expires()
	next := fx.must(fx.ca.Node("n1", nil, 2*time.Hour))
	file := filepath.Join(fx.dir, "node.pem")
	write := func(text []byte) {
		t.Helper()
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
		fx.reloader.Look()
	}
	write(next.Cert) // without its key
	if strings.Contains(fx.log.String(), "failed to reload") {
		t.Errorf("logged an error while the files were being replaced:\n%s", fx.log.String())
	}
	fx.save("node", next)
	fx.reloader.Look()
	if !p.Expires().After(good) || fx.reloader.Stale() != 0 {
		t.Fatal("the new pair is not in use")
	}
	good = p.Expires()
	expired := fx.must(fx.ca.Node("n1", nil, -time.Minute))
	for name, text := range map[string][]byte{"garbage": []byte("garbage"), "empty": {}, "foreign": expired.Cert} {
		fx.log.Reset()
		write(text)
		for range 3 {
			fx.reloader.Look()
		}
		if p.Expires() != good || fx.reloader.Stale() != 1 {
			t.Errorf("%s: in use", name)
		}
		if n := strings.Count(fx.log.String(), "stays in use"); n != 1 {
			t.Errorf("%s: logged %d times:\n%s", name, n, fx.log.String())
		}
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	fx.reloader.Look()
	fx.reloader.Look()
	if p.Expires() != good || !strings.Contains(fx.log.String(), "no such file") {
		t.Errorf("missing file:\n%s", fx.log.String())
	}
	write(next.Cert)
	if fx.reloader.Stale() != 0 {
		t.Error("the restored file is still reported as stale")
	}
	// At startup there is no previous version to fall back to.
	if _, err := fx.reloader.Port("peer", fx.save("late", expired), Required, tls.VersionTLS13); err == nil || !strings.Contains(err.Error(), "expired at") {
		t.Errorf("started with an expired certificate: %v", err)
	}
}

// A renewed certificate may become valid only when the old one expires.
func TestCertificateThatIsNotValidYet(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		fx := newFixture(t)
		p := fx.port(Required)
		good, from := p.Expires(), time.Now().Add(5*time.Second)
		tmpl := template("n1", 3*time.Hour)
		tmpl.NotBefore, tmpl.ExtKeyUsage = from, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
		fx.save("node", fx.must(fx.ca.issue(tmpl)))
		for range 3 {
			fx.reloader.Look()
		}
		if p.Expires() != good || fx.reloader.Stale() != 1 {
			t.Error("the certificate was loaded before it became valid")
		}
		time.Sleep(time.Until(from))
		if fx.reloader.Look(); p.Expires() == good {
			t.Error("the certificate was not loaded when it became valid")
		}
	})
}

func TestExpiryWarning(t *testing.T) {
	fx := newFixture(t)
	p := fx.port(Required) // valid from an hour ago until an hour from now
	now := time.Now()
	for _, tc := range []struct {
		in   time.Duration
		says string
	}{
		{30 * time.Minute, ""},
		{40 * time.Minute, "expires soon"},
		{50 * time.Minute, ""}, // already logged
		{13 * time.Hour, "has expired"},
	} {
		fx.log.Reset()
		p.warnExpiry(now.Add(tc.in))
		if got := fx.log.String(); (tc.says == "") != (got == "") || !strings.Contains(got, tc.says) {
			t.Errorf("in %v: %q, want %q", tc.in, got, tc.says)
		}
	}
}

// A certificate effectively expires with its CA, regardless of its own expiry time.
func TestCAExpiresFirst(t *testing.T) {
	fx := newFixture(t)
	long := fx.ca.cert
	renew := func(life time.Duration) Pair {
		t.Helper()
		c := template("test", life)
		c.IsCA, c.BasicConstraintsValid, c.KeyUsage = true, true, x509.KeyUsageCertSign
		raw, err := x509.CreateCertificate(rand.Reader, c, c, fx.ca.key.Public(), fx.ca.key)
		if err != nil {
			t.Fatal(err)
		}
		return fx.must(encodePair(raw, fx.ca.key))
	}
	short := renew(20 * time.Minute)
	fx.save("ca", short)
	p := fx.port(Required) // valid for an hour
	if left := time.Until(p.Expires()); left > 20*time.Minute {
		t.Errorf("valid for %v, its CA for 20m", left)
	}
	fx.log.Reset()
	if p.warnExpiry(time.Now()); !strings.Contains(fx.log.String(), "create a new CA") {
		t.Errorf("no warning was logged: %q", fx.log.String())
	}

	// The CA file now has the renewed CA, its old certificate and an unrelated CA.
	other := fx.must(fx.newCA().Pair())
	fx.save("ca", Pair{Cert: slices.Concat(renew(5*time.Hour).Cert, short.Cert, other.Cert), Key: short.Key})
	fx.reloader.Look()
	if left := time.Until(p.Expires()); left < 50*time.Minute || left > time.Hour {
		t.Errorf("valid for %v, want its own hour", left)
	}
	pair := fx.must(fx.ca.Client("long", 20*time.Hour))
	c, err := x509.ParseCertificate(firstBlock(pair.Cert, "CERTIFICATE"))
	if err != nil || c.NotAfter.After(long.NotAfter) {
		t.Errorf("issued until %v by a CA that ends at %v: %v", c.NotAfter, long.NotAfter, err)
	}
}

//go:build linux

package conformance

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-lock/holdfast/client/internal/script"
)

// tlsFiles are the files of one side of mutual TLS.
type tlsFiles struct {
	ca, cert, key string // paths

	t      *testing.T
	issuer *tls.Certificate
}

// newTLSFiles writes the issuer's certificate, and a key pair from it.
func newTLSFiles(t *testing.T, issuer *tls.Certificate, name string, hosts ...string) *tlsFiles {
	dir := t.TempDir()
	f := &tlsFiles{
		ca: filepath.Join(dir, "ca.pem"), cert: filepath.Join(dir, "cert.pem"), key: filepath.Join(dir, "key.pem"),
		t: t, issuer: issuer,
	}
	writeFile(t, f.ca, script.PEM(issuer))
	f.renew(name, hosts...)
	return f
}

// openCommand opens a client with the files.
func (f *tlsFiles) openCommand(endpoints ...string) command {
	return command{Endpoints: endpoints, CA: f.ca, Cert: f.cert, PrivateKey: f.key}
}

// renew writes a new key pair.
func (f *tlsFiles) renew(name string, hosts ...string) {
	pair := newCertificate(f.t, f.issuer, name, hosts...)
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	must(f.t, err)
	writeFile(f.t, f.cert, script.PEM(pair))
	writeFile(f.t, f.key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
}

func (f *tlsFiles) renewWithoutKey() {
	writeFile(f.t, f.cert, script.PEM(newCertificate(f.t, f.issuer, "renewed")))
}

func (f *tlsFiles) deleteAll() {
	for _, path := range []string{f.ca, f.cert, f.key} {
		must(f.t, os.Remove(path))
	}
}

// truncateAll cuts each file off inside its PEM block.
func (f *tlsFiles) truncateAll() {
	for _, path := range []string{f.ca, f.cert, f.key} {
		must(f.t, os.Truncate(path, 100))
	}
}

func newAuthority(t *testing.T, parent *tls.Certificate) *tls.Certificate {
	ca, err := script.NewAuthority(parent)
	must(t, err)
	return ca
}

func newCertificate(t *testing.T, issuer *tls.Certificate, name string, hosts ...string) *tls.Certificate {
	cert, err := script.NewCertificate(issuer, name, hosts...)
	must(t, err)
	return cert
}

func writeFile(t *testing.T, path string, content []byte) {
	must(t, os.WriteFile(path, content, 0o600))
}

// must ends the test after an error of the suite itself, for which the client is not to blame.
func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

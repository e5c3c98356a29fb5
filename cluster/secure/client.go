package secure

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"

	"github.com/holdfast-lock/holdfast/internal/textfile"
)

// SystemCAs is the value of Files.CA that selects the system's trust store instead of a file.
const SystemCAs = "system"

// Caller returns the TLS configuration for a client of a cluster. It verifies servers against f.CA,
// which may be SystemCAs, and presents the client certificate, if one is set. The certificate is
// reloaded for each connection, so a long-running program picks up a renewed one.
func Caller(f Files) (*tls.Config, error) {
	conf := &tls.Config{MinVersion: tls.VersionTLS12}
	if f.CA == "" {
		return nil, errors.New("no CA to verify the servers; specify a CA file, or \"system\" for the system's trust store")
	}
	if f.CA != SystemCAs {
		text, err := textfile.Read(f.CA)
		if err != nil {
			return nil, err
		}
		conf.RootCAs = x509.NewCertPool()
		if !conf.RootCAs.AppendCertsFromPEM(text) {
			return nil, explain(fmt.Errorf("no certificate found in %s", f.CA), []string{f.CA}, [][]byte{text})
		}
	}
	if (f.Cert == "") != (f.Key == "") {
		return nil, errors.New("a client certificate and its private key must be specified together")
	}
	if f.Cert == "" {
		return conf, nil
	}
	load := func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		pair := fileSet{paths: []string{f.Cert, f.Key}}
		files, _, err := pair.read()
		if err != nil {
			return nil, err
		}
		cert, err := tls.X509KeyPair(files[0], files[1])
		return &cert, explain(err, pair.paths, files)
	}
	if _, err := load(nil); err != nil {
		return nil, err
	}
	conf.GetClientCertificate = load
	return conf, nil
}

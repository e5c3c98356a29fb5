// Package clientconf reads the settings with which a client reaches a cluster: the list of endpoints, and the
// files for TLS and the secret. The commands and the Go client share it, so that a setting means the same to
// both. It may import only the standard library and packages that do the same.
package clientconf

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"sync"
	"unicode"

	"github.com/holdfast-lock/holdfast/internal/textfile"
)

// SystemCAs selects the system's trust store in place of a CA file.
const SystemCAs = "system"

// SplitEndpoints splits a list of addresses at commas and white space.
func SplitEndpoints(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
}

// TLS returns a configuration that verifies servers against caFile, which may be SystemCAs, and presents the
// client certificate, if there is one. The certificate is reloaded for each connection.
func TLS(caFile, certFile, keyFile string) (*tls.Config, error) {
	conf := &tls.Config{MinVersion: tls.VersionTLS12}
	if caFile == "" {
		return nil, errors.New("no CA to verify the servers; specify a CA file, or \"system\" for the system's trust store")
	}
	if caFile != SystemCAs {
		text, err := textfile.Read(caFile)
		if err != nil {
			return nil, err
		}
		conf.RootCAs = x509.NewCertPool()
		if !conf.RootCAs.AppendCertsFromPEM(text) {
			return nil, textfile.Explain(fmt.Errorf("no certificate found in %s", caFile), []string{caFile}, [][]byte{text})
		}
	}
	if certFile == "" && keyFile != "" {
		return nil, errors.New("a private key is set without its client certificate: set HOLDFAST_TLS_CERT too")
	}
	if certFile != "" && keyFile == "" {
		// A carriage return spoils the last name of an "export" line, which in holdfast.env is the key's.
		return nil, errors.New("a client certificate is set without its private key: set HOLDFAST_TLS_KEY too; " +
			"if an environment file sets it, convert that file's line endings from CRLF to LF")
	}
	if certFile == "" {
		return conf, nil
	}
	conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		cert, certErr := textfile.Read(certFile)
		key, keyErr := textfile.Read(keyFile)
		if err := errors.Join(certErr, keyErr); err != nil {
			return nil, err
		}
		pair, err := tls.X509KeyPair(cert, key)
		return &pair, textfile.Explain(err, []string{certFile, keyFile}, [][]byte{cert, key})
	}
	if _, err := conf.GetClientCertificate(nil); err != nil {
		return nil, err
	}
	return conf, nil
}

// Secret returns the only line of a file, without the white space around it.
func Secret(file string) (string, error) {
	text, err := textfile.Read(file)
	if err != nil {
		return "", err
	}
	secret := strings.TrimSpace(string(text))
	if secret == "" {
		return "", fmt.Errorf("%s is empty", file)
	}
	if strings.Contains(secret, "\n") {
		return "", fmt.Errorf("%s has more than one line", file)
	}
	return secret, nil
}

// FollowSecret checks a secret's file and returns a function that reads it again. That function returns the last
// secret while the file is missing or invalid, as it may be during a rotation.
func FollowSecret(file string) (func() (string, error), error) {
	secret, err := Secret(file)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	return func() (string, error) {
		mu.Lock()
		defer mu.Unlock()
		if newest, err := Secret(file); err == nil {
			secret = newest
		}
		return secret, nil
	}, nil
}

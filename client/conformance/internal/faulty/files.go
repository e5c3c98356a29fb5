package faulty

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"log"
	"os"
	"sync"
)

// tlsFiles keeps the last valid version of the CA file and of the optional key pair.
type tlsFiles struct {
	has           func(fault string) bool
	ca, cert, key string

	mu       sync.Mutex
	roots    *x509.CertPool
	pair     []tls.Certificate
	unusable string // paths, as of the last load
}

// load reads the files again, and returns the settings for a connection.
func (f *tlsFiles) load() *tls.Config {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.has("forget-files") {
		f.pair = nil
	}
	roots, rootsValid := f.readRoots()
	pair, pairValid := f.readPair()
	independent := !f.has("all-files-or-none")
	if rootsValid && (pairValid || independent) {
		f.roots = roots
	}
	if pairValid && (rootsValid || independent) {
		f.pair = pair
	}

	warned := f.unusable != "" && !f.has("warn-at-each-connection")
	switch {
	case !rootsValid:
		f.unusable = f.ca
	case !pairValid:
		f.unusable = f.cert + " and " + f.key
	default:
		f.unusable = ""
	}
	if f.unusable != "" && !warned {
		log.Print("keeping the last valid version of ", f.unusable)
	}
	return &tls.Config{RootCAs: f.roots, Certificates: f.pair}
}

func (f *tlsFiles) readRoots() (roots *x509.CertPool, valid bool) {
	pem, _ := os.ReadFile(f.ca) // a missing file counts as empty
	complete := bytes.Count(pem, []byte("-----BEGIN")) == bytes.Count(pem, []byte("-----END"))
	roots = x509.NewCertPool()
	return roots, roots.AppendCertsFromPEM(pem) && (complete || f.has("accept-half-a-bundle"))
}

func (f *tlsFiles) readPair() (pair []tls.Certificate, valid bool) {
	if f.cert == "" {
		return nil, true
	}
	cert, err := tls.LoadX509KeyPair(f.cert, f.key)
	return []tls.Certificate{cert}, err == nil
}

// problem returns the paths of the unusable files. f is nil without TLS.
func (f *tlsFiles) problem() string {
	if f == nil || f.has("hide-unusable-file") {
		return ""
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.unusable
}

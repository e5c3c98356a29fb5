package clientconf

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/holdfast-lock/holdfast/internal/textfile"
)

// SystemCAs selects the system's trust store in place of a CA file.
const SystemCAs = "system"

// TLSFiles follows a client's CA file, certificate and key by the protocol's rule last-valid-files. A holder must be
// able to reconnect while they are missing or half written, or its lease would expire under its job. It is safe for
// concurrent use.
type TLSFiles struct {
	mu     sync.Mutex
	roots  lastValid[x509.CertPool]   // without paths for SystemCAs
	pair   lastValid[tls.Certificate] // without paths if there is no client certificate
	warned *sync.Once                 // shared by the KeptFiles since all files were last valid
}

// FollowTLS loads the files, which must be valid. caFile may be SystemCAs, and the other two may both be empty.
func FollowTLS(caFile, certFile, keyFile string) (*TLSFiles, error) {
	f := &TLSFiles{warned: new(sync.Once)}
	if caFile == "" {
		return nil, errors.New("no CA to verify the servers; specify a CA file, or \"system\" for the system's trust store")
	}
	if caFile != SystemCAs {
		f.roots = lastValid[x509.CertPool]{paths: []string{caFile}, parse: parseRoots}
	}
	if err := f.roots.reload(); err != nil {
		return nil, err
	}

	if certFile == "" && keyFile != "" {
		return nil, errors.New("a private key is set without its client certificate: set HOLDFAST_TLS_CERT too")
	}
	if certFile != "" && keyFile == "" {
		// A carriage return spoils the last name of an "export" line, which in holdfast.env is the key's.
		return nil, errors.New("a client certificate is set without its private key: set HOLDFAST_TLS_KEY too; " +
			"if an environment file sets it, convert that file's line endings from CRLF to LF")
	}
	if certFile != "" {
		f.pair = lastValid[tls.Certificate]{paths: []string{certFile, keyFile}, parse: parsePair}
	}
	if err := f.pair.reload(); err != nil {
		return nil, err
	}
	return f, nil
}

// Config reads the files again, and always returns a configuration for one connection. If that has the last valid
// version of a file, the error is a *KeptFiles, with which client.WithTLSFrom still connects.
func (f *TLSFiles) Config() (*tls.Config, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	// The two parts are independent, so that a broken key cannot keep a retired CA trusted.
	rootsErr := f.roots.reload()
	pairErr := f.pair.reload()

	conf := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: f.roots.value}
	if pair := f.pair.value; pair != nil {
		// With conf.Certificates, a certificate from a CA that the server does not list would be withheld in silence.
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return pair, nil }
	}

	cause := cmp.Or(rootsErr, pairErr)
	if cause == nil {
		f.warned = new(sync.Once)
		return conf, nil
	}
	if rootsErr != nil && pairErr != nil {
		cause = fmt.Errorf("%w; %w", rootsErr, pairErr)
	}
	return conf, &KeptFiles{cause: cause, warned: f.warned}
}

// TLS returns one configuration for all connections. It has the CAs that caFile has now, and follows the client
// certificate like TLSFiles, with warnings to the default logger.
func TLS(caFile, certFile, keyFile string) (*tls.Config, error) {
	f, err := FollowTLS(caFile, certFile, keyFile)
	if err != nil {
		return nil, err
	}
	conf := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: f.roots.value}
	if certFile == "" {
		return conf, nil
	}

	f.roots.paths = nil // a tls.Config cannot change its CAs
	conf.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		report := fileReporter(request)
		report(true)
		current, err := f.Config()
		report(false)
		if kept, ok := errors.AsType[*KeptFiles](err); ok {
			kept.WarnOnce(func(text string) { go slog.Warn("holdfast client: " + text) }) // stderr may block
		}
		return current.GetClientCertificate(request)
	}
	return conf, nil
}

type fileReporterKey struct{}

// WithFileReporter returns a context for a TLS handshake. The GetClientCertificate of [TLS] calls report before and after
// it reads the files. The calls let a client distinguish that work from a program's callback, which may wait for a service.
func WithFileReporter(ctx context.Context, report func(reading bool)) context.Context {
	return context.WithValue(ctx, fileReporterKey{}, report)
}

// fileReporter returns the function that was given to WithFileReporter, or one that does nothing.
func fileReporter(request *tls.CertificateRequestInfo) func(reading bool) {
	fromHandshake := request != nil && request.Context() != nil // a program may call the callback itself
	if fromHandshake {
		if report, ok := request.Context().Value(fileReporterKey{}).(func(bool)); ok {
			return report
		}
	}
	return func(bool) {}
}

// KeptFiles reports that TLS files are unusable, and that their last valid version stands in for them.
type KeptFiles struct {
	cause  error
	warned *sync.Once
}

func (e *KeptFiles) Error() string {
	return fmt.Sprintf("using the last valid TLS files until the current ones are repaired: %v", e.cause)
}

// WarnOnce passes the error's text to warn, unless there has been a warning since the files were last valid.
func (e *KeptFiles) WarnOnce(warn func(text string)) {
	e.warned.Do(func() { warn(e.Error()) })
}

// lastValid is the latest valid content of PEM files that are parsed together.
type lastValid[T any] struct {
	paths []string
	parse func(paths []string, texts [][]byte) (*T, error)

	value    *T
	complete bool // value was parsed from files without a damaged block
}

// reload replaces the value, unless it returns an error.
func (l *lastValid[T]) reload() error {
	if len(l.paths) == 0 {
		return nil
	}

	var texts [][]byte
	complete := true
	for _, path := range l.paths {
		text, err := textfile.Read(path)
		if err != nil {
			return err
		}
		texts = append(texts, text)

		// The parsers skip a damaged block, so a bundle would pass without that certificate. Files
		// that have been like that from the start are accepted, because there is nothing better to keep.
		if textfile.HasDamagedPEM(text) {
			if l.complete {
				return fmt.Errorf("%s has a PEM block that is cut off or malformed", path)
			}
			complete = false
		}
	}

	value, err := l.parse(l.paths, texts)
	if err != nil {
		return textfile.Explain(err, l.paths, texts)
	}
	l.value = value
	l.complete = complete
	return nil
}

func parseRoots(paths []string, texts [][]byte) (*x509.CertPool, error) {
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(texts[0]) {
		return nil, fmt.Errorf("no certificate found in %s", paths[0])
	}
	return roots, nil
}

func parsePair(paths []string, texts [][]byte) (*tls.Certificate, error) {
	pair, err := tls.X509KeyPair(texts[0], texts[1])
	if err != nil {
		return nil, fmt.Errorf("load %s with %s: %w", paths[0], paths[1], err)
	}
	return &pair, nil
}

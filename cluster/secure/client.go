package secure

import (
	"crypto/tls"

	"github.com/holdfast-lock/holdfast/internal/clientconf"
	"github.com/holdfast-lock/holdfast/internal/redact"
)

// SystemCAs is the value of Files.CA that selects the system's trust store instead of a file.
const SystemCAs = clientconf.SystemCAs

// Caller returns the TLS configuration for a client of a cluster. It verifies servers against f.CA,
// which may be SystemCAs, and presents the client certificate, if one is set. The certificate is
// reloaded for each connection, so a long-running program picks up a renewed one. While its files are
// unusable, the last valid certificate is presented, with one warning to [log/slog.Default].
func Caller(f Files) (*tls.Config, error) {
	if err := redact.CheckPaths(f.CA, f.Cert, f.Key); err != nil {
		return nil, err
	}
	return clientconf.TLS(f.CA, f.Cert, f.Key)
}

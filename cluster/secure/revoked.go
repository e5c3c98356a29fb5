package secure

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/internal/yamlfile"
)

// Certificates are revoked by name and time rather than by serial number. One entry thus covers every certificate that
// a client has ever had, including those of which the operator has no record, and renewals need no new entry.

// parseRevocations reads the revoked-certificates section of a rules file.
func parseRevocations(entries []yamlfile.Entry) (map[string]time.Time, error) {
	revoked := make(map[string]time.Time)
	for _, entry := range entries {
		name := entry.Key
		if err := checkIdentity(name); err != nil {
			return nil, err
		}

		before, ok := yamlfile.Scalar[time.Time](entry.Value)
		if !ok {
			before, _ = parseOpenSSLTime(yamlfile.Resolve(entry.Value).Value) // zero if it is invalid
		}
		if before.IsZero() {
			return nil, fmt.Errorf("line %d: expected the time from which the certificates of %s are accepted, such as 2030-01-31T12:00:00Z", entry.Value.Line, name)
		}
		revoked[name] = before.UTC()
	}
	return revoked, nil
}

// parseOpenSSLTime parses the output of "openssl x509 -startdate", with or without "-dateopt iso_8601".
func parseOpenSSLTime(text string) (time.Time, error) {
	text = strings.TrimPrefix(text, "notBefore=")
	if strings.HasSuffix(text, "Z") {
		return time.Parse("2006-01-02 15:04:05Z", text)
	}
	return time.Parse("Jan _2 15:04:05 2006 GMT", text)
}

// RevokedBefore returns the earliest NotBefore that a client certificate with this identity may have. It is the zero
// time if none is revoked.
func (a *Access) RevokedBefore(identity string) time.Time {
	if a == nil {
		return time.Time{}
	}
	return a.rules.Load().revoked[identity]
}

// Revoked returns the sorted identities that have a RevokedBefore.
func (a *Access) Revoked() []string { return slices.Sorted(maps.Keys(a.rules.Load().revoked)) }

// checkRevoked returns an error if the Reloader's access rules revoke the first certificate of a chain. The rules are
// about clients, so a mistake in them cannot disconnect the nodes from each other.
func (p *Port) checkRevoked(chain []*x509.Certificate) error {
	if len(chain) == 0 || p.name == peerPort {
		return nil
	}

	name, _ := NameOf(chain[0]) // a certificate without a name has no rights to revoke
	revokedBefore := p.reloader.access.Load().RevokedBefore(name)
	if chain[0].NotBefore.Before(revokedBefore) {
		return fmt.Errorf("this certificate of %s is revoked in the access file", name)
	}
	return nil
}

// rejectRevoked extends a configuration from the handshake gate, so that a revoked certificate gets a TLS alert. A
// client would take a closed connection for an outage.
func (p *Port) rejectRevoked(config *tls.Config) {
	leaveGate := config.VerifyConnection
	config.VerifyConnection = func(state tls.ConnectionState) error {
		return cmp.Or(leaveGate(state), p.checkRevoked(state.PeerCertificates))
	}
}

// closeRevoked closes the connections whose certificate the current rules revoke.
func (p *Port) closeRevoked() {
	for _, c := range p.connections() {
		if err := p.checkRevoked(c.certs); err != nil {
			c.distrust(err)
		}
	}
}

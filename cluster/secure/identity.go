package secure

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// NameOf returns the identity in a client certificate: its common name or, if that is empty, its only
// URI or DNS subject alternative name.
func NameOf(c *x509.Certificate) (string, error) {
	name := c.Subject.CommonName
	if name == "" {
		var names []string
		for _, u := range c.URIs {
			names = append(names, u.String())
		}
		names = append(names, c.DNSNames...)
		if len(names) != 1 {
			return "", fmt.Errorf("the certificate has no common name and %d URI or DNS names; it needs a common name or exactly one such name to identify the client", len(names))
		}
		name = names[0]
	}

	if err := checkIdentity(name); err != nil {
		return "", fmt.Errorf("invalid name in certificate: %w", err)
	}
	return name, nil
}

// ValidFor returns an error unless the certificate is valid for at least one of the hosts.
func ValidFor(c *x509.Certificate, hosts []string) error {
	if len(hosts) == 0 {
		return errors.New("no known host to verify the certificate against")
	}

	for _, h := range hosts {
		if h != "" && c.VerifyHostname(h) == nil {
			return nil
		}
	}
	return fmt.Errorf("the certificate (%s) is not valid for %s", describeHosts(c), strings.Join(hosts, " or "))
}

// IsNode reports whether a certificate can be a node's: it names a host and permits server
// authentication. This keeps client certificates off the peer port, even if their CA does not set
// extended key usages.
func IsNode(c *x509.Certificate) bool {
	if len(c.DNSNames)+len(c.IPAddresses) == 0 {
		return false // it is valid for no host
	}

	uses := c.ExtKeyUsage
	unrestricted := len(uses) == 0 && len(c.UnknownExtKeyUsage) == 0
	return unrestricted || slices.Contains(uses, x509.ExtKeyUsageServerAuth) || slices.Contains(uses, x509.ExtKeyUsageAny)
}

func describeHosts(c *x509.Certificate) string {
	all := append([]string{}, c.DNSNames...)
	for _, ip := range c.IPAddresses {
		all = append(all, ip.String())
	}
	if len(all) == 0 {
		return "for no host"
	}
	return "for " + strings.Join(all, ", ")
}

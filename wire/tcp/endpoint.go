package tcp

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/holdfast-lock/holdfast/internal/redact"
)

// The ports on which a node listens by default.
const (
	DefaultClientPort = 7420
	DefaultPeerPort   = 7421
	DefaultAdminPort  = 7422
	DefaultHTTPPort   = 7423
)

// PeerPortNotice is the text of the refusal with which the peer port answers a client. Clients recognize the
// port by it.
const PeerPortNotice = "this is the peer port: use the client port (7420 by default)"

// NormalizeEndpoint converts an address as a user may write it to host:port. It removes surrounding white
// space, a tcp:// prefix and trailing slashes, and adds defaultPort if there is no port. An IPv6 address needs
// brackets only when a port follows. A valid host:port is returned unchanged, including one with an empty host,
// which means the local machine.
//
// It returns an error for an address that is ambiguous or can never be dialed. The error begins with the quoted
// address, so the caller only has to prefix where it came from. It omits any part that may be a secret.
// No host name is resolved.
func NormalizeEndpoint(endpoint string, defaultPort int) (string, error) {
	host, port, err := splitEndpoint(strings.TrimSpace(endpoint), strconv.Itoa(defaultPort))
	if err == nil {
		err = checkHost(host)
	}
	if err == nil {
		err = checkPort(port)
	}
	if err != nil {
		err = fmt.Errorf("%q is not a valid address: %w; use host or host:port, as in 10.0.0.1:%d", endpoint, err, defaultPort)
		return "", redact.AddressError(err, redact.NoPassword, endpoint)
	}
	return net.JoinHostPort(host, port), nil
}

func splitEndpoint(s, defaultPort string) (host, port string, err error) {
	if scheme, rest, ok := strings.Cut(s, "://"); ok {
		if !strings.EqualFold(scheme, "tcp") {
			return "", "", fmt.Errorf("the scheme %q is not supported", scheme+"://")
		}
		s = rest
	}
	s = strings.TrimRight(s, "/")
	switch {
	case s == "":
		return "", "", errors.New("it is empty")
	case strings.ContainsAny(s, ",; \t\r\n"):
		return "", "", errors.New("it contains a separator or white space, but must be a single address")
	case strings.Contains(s, "/"):
		return "", "", errors.New("it contains a path")
	case !strings.Contains(s, ":"):
		return s, defaultPort, nil
	case s[0] == '[' && s[len(s)-1] == ']':
		return s[1 : len(s)-1], defaultPort, nil
	}
	if host, port, err := net.SplitHostPort(s); err == nil {
		return host, port, nil
	}

	// What remains has several colons. A last group of four or five decimal digits may be meant as a port.
	i := strings.LastIndexByte(s, ':')
	mayHavePort := isIP(s[:i]) && strings.Contains(s[:i], ":") && len(s[i+1:]) >= 4 && isDigits(s[i+1:])
	switch {
	case mayHavePort && isIP(s):
		return "", "", fmt.Errorf("it could mean [%s]:%s or [%s], so write the brackets", s[:i], s[i+1:], s)
	case mayHavePort:
		return "", "", fmt.Errorf("an IPv6 address needs brackets before a port ([%s]:%s)", s[:i], s[i+1:])
	case isIP(s):
		return s, defaultPort, nil
	}
	return "", "", errors.New("it has too many colons or unmatched brackets")
}

func checkHost(host string) error {
	switch {
	case host == "" || isIP(host):
		return nil
	case redact.IsSecret(host):
		return errors.New("it is a secret")
	case isDigits(host) && len(host) <= 5:
		return fmt.Errorf("%s is a number, not a host", host)
	case strings.Contains(host, ":"), strings.Contains(host, ".") && isDigits(strings.ReplaceAll(host, ".", "")):
		return fmt.Errorf("%q is not an IP address", host)
	}

	name := strings.TrimSuffix(host, ".")
	if len(name) > 253 {
		return errors.New("the host name is longer than 253 characters")
	}
	for _, r := range name {
		isLetter := ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z')
		if !isLetter && !strings.ContainsRune("0123456789-_.", r) {
			return fmt.Errorf("a host name cannot contain %+q", r)
		}
	}
	for label := range strings.SplitSeq(name, ".") {
		if label == "" || len(label) > 63 || label[0] == '-' {
			return errors.New("each part of a host name must have 1 to 63 characters and not begin with a hyphen")
		}
	}
	return nil
}

// checkPort accepts what net.Dial does, a number or the name of a service, except for port 0.
func checkPort(port string) error {
	if n, err := net.LookupPort("tcp", port); err != nil || n == 0 {
		return fmt.Errorf("the port %q is not a number from 1 to 65535", port)
	}
	return nil
}

func isIP(s string) bool {
	_, err := netip.ParseAddr(s)
	return err == nil
}

func isDigits(s string) bool { return s != "" && strings.Trim(s, "0123456789") == "" }

// HasHostname reports whether the host in endpoint (host:port) is a name rather than an IP address.
func HasHostname(endpoint string) bool {
	host, _, err := net.SplitHostPort(endpoint)
	return err == nil && host != "" && !isIP(host)
}

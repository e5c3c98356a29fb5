package servecmd

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
)

// authenticatesClients reports whether the client and HTTP ports require credentials. The answer holds until the node
// stops, because a reload keeps the previous CA or rules if their file is missing or invalid.
func (s *securityConfig) authenticatesClients() bool { return s.client.CA != "" || s.accessFile != "" }

// authenticatesPeers reports whether the peer port requires mutual TLS.
func (s *securityConfig) authenticatesPeers() bool { return s.peer.CA != "" }

// opensAdminPort reports whether the admin port serves anonymous callers on other machines. It does not on a node that
// authenticates clients and peers, so that a leftover --insecure cannot undo TLS.
func (s *securityConfig) opensAdminPort() bool {
	isSecured := s.authenticatesClients() && s.authenticatesPeers()
	return s.insecure && !isSecured
}

// checkExposure refuses a client, HTTP or peer port that other machines could use without credentials, unless
// --insecure is set. It reads no file.
func (c *serveConfig) checkExposure(ctx context.Context, lookup lookupFunc) error {
	s := &c.security
	if s.insecure {
		return nil
	}

	const forClients = "--client-tls-ca or --access-file"
	var exposed, remedies []string
	for _, p := range []struct {
		name, addr, remedy string
		authenticates      bool
	}{
		{"client", c.clientAddr, forClients, s.authenticatesClients()},
		{"HTTP", c.httpAddr, forClients, s.authenticatesClients()},
		{"peer", c.node.PeerAddr, "--peer-tls-cert, --peer-tls-key and --peer-tls-ca", s.authenticatesPeers()},
	} {
		if p.addr == "" || p.authenticates || listensOnLoopback(ctx, lookup, p.addr) {
			continue
		}
		exposed = append(exposed, fmt.Sprintf("the %s port (%s)", p.name, p.addr))
		remedies = append(remedies, p.remedy)
	}
	if len(exposed) == 0 {
		return nil
	}

	return exit.Configf(`%s would listen beyond loopback without authentication, so any host could take or release any lock: `+
		`secure the cluster with "holdfast setup", or set %s; if you trust every host that can connect, set --insecure (HOLDFAST_INSECURE=true)`,
		strings.Join(exposed, " and "), strings.Join(slices.Compact(remedies), ", and "))
}

// needsSecrets reports whether each caller of a gateway must send a secret that the cluster checks. It refuses a
// gateway beyond loopback whose settings leave other machines no way to authenticate, unless --insecure is set.
func (c *gatewayConfig) needsSecrets(hasIdentity bool) (bool, error) {
	guardsIdentity := hasIdentity && !c.shareIdentity
	if guardsIdentity {
		return true, nil
	}
	if c.insecure || c.files.CA != "" || listensOnLoopback(context.Background(), net.DefaultResolver.LookupIP, c.listen) {
		return false, nil
	}

	acceptsSecrets := c.files.Given() || c.plainSecrets
	if acceptsSecrets && !c.shareIdentity {
		return true, nil
	}
	return false, exit.Configf("--listen is beyond loopback without authentication, so any host could take or release any lock: " +
		"require certificates with --listen-tls-ca, or secrets with --listen-tls-cert and no --share-identity; " +
		"if you trust every host that can connect, set --insecure (HOLDFAST_INSECURE=true)")
}

// listensOnLoopback reports whether only this machine can reach a listener on addr. A host name counts if it resolves,
// and only to loopback addresses.
func listensOnLoopback(ctx context.Context, lookup lookupFunc, addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	if host == "" || host == "localhost" || net.ParseIP(host) != nil {
		return isLoopback(addr)
	}

	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, err := lookup(ctx, "ip", host)
	reachable := slices.ContainsFunc(ips, func(ip net.IP) bool { return !ip.IsLoopback() })
	return err == nil && len(ips) > 0 && !reachable
}

// exposureInUnit matches, as a flag or a variable, each setting that checkExposure reads, and a file that may have one.
var exposureInUnit = regexp.MustCompile(`(?i)(--|HOLDFAST_)(insecure|access.file|(client|peer).tls.ca|(client|http|peer).addr)|EnvironmentFiles=\S`)

// FileDecidesExposure reports whether the systemd unit with these properties leaves it to the configuration file which
// ports are open.
func FileDecidesExposure(properties string) bool { return !exposureInUnit.MatchString(properties) }

// checkServiceExposure is checkExposure for a node that is not this process. Only its unit can show that nothing but
// the file has a say.
func (c *serveConfig) checkServiceExposure(ctx context.Context, properties string) error {
	if !c.isStartedBy(parseUnit(properties)) || !FileDecidesExposure(properties) {
		return nil
	}
	return c.checkExposure(ctx, net.DefaultResolver.LookupIP)
}

// CheckExposure returns the error with which "holdfast serve" would refuse these settings because a port lacks
// authentication, or because they are invalid. It does not read the files that they name.
func CheckExposure(ctx context.Context, from settings.Sources) error {
	var c serveConfig
	if err := serveSettings(&c).Load(from); err != nil {
		return err
	}
	if err := c.finish(); err != nil {
		return err
	}
	return c.checkExposure(ctx, net.DefaultResolver.LookupIP)
}

package servecmd

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
)

// securityConfig holds a node's TLS and access control settings.
type securityConfig struct {
	client, peer, admin secure.Files
	minVersion          string
	accessFile          string
	certOrSecret        bool
	profiles            bool
	insecure            bool

	reloader  secure.Reloader
	adminPort *secure.Port   // nil = plain HTTP
	access    *secure.Access // nil = no access control
}

var tlsVersions = map[string]uint16{"1.2": tls.VersionTLS12, "1.3": tls.VersionTLS13}

func securitySettings(t *settings.Table, c *serveConfig) {
	s := &c.security
	s.minVersion = "1.3"
	t.Group("Security")
	t.Bool(&s.insecure, "insecure", "Let the client, HTTP and peer ports listen beyond loopback without authentication. Any host that reaches them can then take or release any lock, and read all locks on the admin port. No effect if the client and peer ports both authenticate")
	for _, p := range []struct {
		name, ca string
		files    *secure.Files
	}{
		{"client", "CA for verifying client certificates (PEM); if unset, clients need no certificate", &s.client},
		{"peer", "CA for verifying peer certificates (PEM); each must be valid for the node's host in --peers", &s.peer},
		{"admin", "CA for verifying client certificates on the admin port (PEM), except for /livez, /readyz and /v1/leader; if unset, other machines need credentials only for locks, backups and changes", &s.admin},
	} {
		t.String(&p.files.Cert, p.name+"-tls-cert", "file", fmt.Sprintf("Certificate for the %s port (PEM); enables TLS. Certificates, keys and CAs are reloaded when they change", p.name))
		t.String(&p.files.Key, p.name+"-tls-key", "file", "Private key for --"+p.name+"-tls-cert (PEM)")
		t.String(&p.files.CA, p.name+"-tls-ca", "file", p.ca)
	}
	t.Choice(&s.minVersion, "tls-min-version", "Minimum TLS version", "1.3", "1.2").Synonyms = map[string]string{
		"tls1.3": "1.3", "tlsv1.3": "1.3", "tls13": "1.3", "tls1.2": "1.2", "tlsv1.2": "1.2", "tls12": "1.2",
	}
	t.String(&s.accessFile, "access-file", "file", "YAML file of client identities and permissions (ACL), reloaded when it changes; if unset, every request is allowed")
	t.Bool(&s.certOrSecret, "client-cert-or-secret", "Let the client and HTTP ports accept a secret in place of the certificate that --client-tls-ca requires; needs --access-file")
	t.Bool(&s.profiles, "admin-pprof", "Serve Go profiles at /debug/pprof/ on the admin port")
	t.Bool(&c.frontend.PlainSecrets, "plain-secrets", "Accept secrets that remote clients send without TLS")
}

// validate checks the settings that depend on each other, without reading any file.
func (s *securityConfig) validate() error {
	switch {
	case s.certOrSecret && s.accessFile == "":
		return exit.Configf("--client-cert-or-secret needs --access-file: without the secrets in it, a client would need no credentials at all")
	case s.certOrSecret && s.client.CA == "":
		return exit.Configf("--client-cert-or-secret needs --client-tls-ca to verify certificates; to accept only secrets, set neither")
	}
	return nil
}

// open loads the certificates and the access file. Once the reloader runs, it keeps them current.
func (s *securityConfig) open(c *serveConfig, log *slog.Logger) error {
	s.reloader.Log = log
	clientDemand := secure.Required
	if s.certOrSecret {
		clientDemand = secure.IfGiven // the access rules then refuse a client that has no secret either
	}
	for _, p := range []struct {
		name   string
		files  secure.Files
		demand secure.Demand
		port   **secure.Port
	}{
		{"client", s.client, clientDemand, &c.frontend.TLS},
		{"peer", s.peer, secure.Required, &c.node.PeerTLS},
		{"admin", s.admin, secure.IfGiven, &s.adminPort},
	} {
		if !p.files.Given() {
			continue
		}
		port, err := s.reloader.Port(p.name, p.files, p.demand, tlsVersions[s.minVersion])
		if err != nil {
			return exit.Configf("%v", err)
		}
		*p.port = port
	}
	if c.node.PeerTLS != nil && s.peer.CA == "" {
		return exit.Configf("--peer-tls-ca is missing: without it, any host could impersonate a node")
	}
	c.setPeerHost()
	if s.accessFile == "" {
		return nil
	}
	access, err := s.reloader.Access(s.accessFile)
	if err != nil {
		return exit.Configf("--access-file: %v", err)
	}
	s.access = access
	c.frontend.Access = access
	return nil
}

// setPeerHost gives the peer port this node's host in --peers, for which its certificates must be valid.
func (c *serveConfig) setPeerHost() {
	if c.node.PeerTLS == nil {
		return
	}
	for _, p := range c.node.Peers {
		if host, _, err := net.SplitHostPort(p.Addr); err == nil && p.ID == c.node.NodeID {
			c.node.PeerTLS.SetPeerHost(host)
		}
	}
}

// peerCertificateWarnings warns of a loaded peer certificate that the other nodes would refuse. That is no error,
// because their CA files and peer lists may differ from this node's.
func (c *serveConfig) peerCertificateWarnings() []string {
	if c.node.PeerTLS == nil {
		return nil
	}
	err := c.node.PeerTLS.CheckPeerCertificate()
	if err == nil {
		return nil
	}
	return []string{fmt.Sprintf("peers would refuse --peer-tls-cert: %v; it needs serverAuth, clientAuth, "+
		"this node's host in --peers and an issuer in --peer-tls-ca", err)}
}

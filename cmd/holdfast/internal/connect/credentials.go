// Package connect turns flags and environment variables into connections to a cluster: a [Dialer] for the client
// port, or an [adminclient.Client] for the admin port. Both are complete by the time the command runs.
package connect

import (
	"crypto/tls"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/internal/clientconf"
	"github.com/holdfast-lock/holdfast/internal/redact"
)

// Credentials authenticate a command to the nodes, on both the client port and the admin port.
type Credentials struct {
	Files      secure.Files
	SecretFile string // a file keeps the secret out of process listings
}

// Declare adds the settings for a secured cluster to t.
func (c *Credentials) Declare(t *settings.Table) {
	t.String(&c.Files.CA, "tls-ca", "file", "Enable TLS and verify the nodes against this CA certificate (PEM); \"system\" uses the system's trusted CAs")
	t.String(&c.Files.Cert, "tls-cert", "file", "Client certificate for mutual TLS (PEM)")
	t.String(&c.Files.Key, "tls-key", "file", "Private key for --tls-cert (PEM)")
	t.String(&c.SecretFile, "secret-file", "file", "File containing the client's secret, for authentication without a client certificate")
}

// Flags declares t, with the credentials, for cmd. Before cmd runs, its settings are loaded from the environment,
// the credentials are checked, and finish is called unless it is nil.
func (c *Credentials) Flags(env *cli.Env, cmd *cobra.Command, t *settings.Table, finish func() error) {
	c.Declare(env.Declare(cmd, t))
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if err := cli.LoadVariables(env, cmd); err != nil {
			return err
		}
		if err := c.check(t); err != nil || finish == nil {
			return err
		}
		return finish()
	}
}

// PlaintextSecret reports whether a secret would be sent without TLS, to an unverified server.
func (c *Credentials) PlaintextSecret() bool { return c.SecretFile != "" && !c.Files.Given() }

// check validates the credentials before any node is contacted. It refuses to send a plaintext secret
// to the default addresses, where another local user could be listening.
func (c *Credentials) check(t *settings.Table) error {
	for _, name := range []string{"endpoints", "admin-endpoints"} {
		if c.PlaintextSecret() && t.Assumed(name) {
			return SecretNeedsEndpoints(name)
		}
	}
	if _, err := c.TLS(); err != nil {
		return err
	}
	_, err := c.Secret()
	return err
}

// SecretNeedsEndpoints returns the refusal to send a plaintext secret unless flag is set.
func SecretNeedsEndpoints(flag string) error {
	return exit.Configf("--secret-file: refusing to send a secret to the default addresses without TLS; list the nodes with --%s", flag)
}

// TLS returns the TLS configuration, or nil if TLS is disabled.
func (c *Credentials) TLS() (*tls.Config, error) {
	if !c.Files.Given() {
		return nil, nil
	}
	conf, err := secure.Caller(c.Files)
	if err != nil {
		return nil, tlsFilesError(err)
	}
	return conf, nil
}

func tlsFilesError(err error) error { return exit.Configf("--tls-ca, --tls-cert, --tls-key: %v", err) }

// Secret returns the secret, or "" if there is none.
func (c *Credentials) Secret() (string, error) {
	if c.SecretFile == "" {
		return "", nil
	}
	if err := redact.CheckPaths(c.SecretFile); err != nil {
		return "", exit.Configf("--secret-file: %v", err)
	}
	secret, err := clientconf.Secret(c.SecretFile)
	if err != nil {
		return "", exit.Configf("--secret-file: %v", err)
	}
	return secret, nil
}

// Admin returns an admin client that uses the credentials.
func (c *Credentials) Admin(endpoints ...string) *adminclient.Client {
	return c.authenticate(&adminclient.Client{Endpoints: endpoints})
}

func (c *Credentials) authenticate(o *adminclient.Client) *adminclient.Client {
	if c.Files.Given() {
		o.TLS = c.TLS
	}
	if c.SecretFile != "" {
		o.Secret = c.Secret
	}
	return o
}

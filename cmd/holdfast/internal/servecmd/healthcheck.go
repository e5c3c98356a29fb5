package servecmd

import (
	"errors"
	"net"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/internal/redact"
)

func newHealthcheck(env *cli.Env) *cobra.Command {
	timeout := 2 * time.Second
	ready := false
	cmd := &cobra.Command{
		Use:   "healthcheck",
		Short: "Check the health of the local node",
		Long: `Check that the local node is live or, with --ready, that it is the leader or a
voter that has caught up with one. The exit code is 0 if it is, 1 if it is not,
69 if the node does not respond, and 77 if the TLS settings do not match the
node's.

The address comes from --admin-addr or HOLDFAST_ADMIN_ADDR, as for "holdfast
serve". A wildcard address is replaced with loopback. An http:// or https:// URL
is used as given.

Without TLS settings, a node with TLS is probed without verifying its certificate,
by default at the address in HOLDFAST_CONFIG or /etc/holdfast/holdfast.yaml.`,
		Args: cli.ExactArgs(),
	}
	admin := "127.0.0.1:7422"
	shared := settings.New()
	local := env.Flags(cmd)
	credentials := new(connect.Credentials)
	shared.String(&admin, "admin-addr", "host:port", "Admin address of the node")
	credentials.Flags(env, cmd, shared, nil)
	local.Bool(&ready, "ready", "Check readiness (/readyz) instead of liveness (/livez)")
	local.Duration(&timeout, "timeout", "Maximum time to wait for the response")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		credentials.SecretFile = "" // probes need no secret, and another process may own the port while the node is down
		addr, err := adminclient.NormalizeEndpoint(admin)
		if err != nil {
			return exit.Configf("--admin-addr %v", redact.AddressError(err, adminclient.AddressForms, admin))
		}
		ctx := cmd.Context()
		o := credentials.Admin()
		addr = dialAddr(addr)
		if o.TLS == nil && !shared.FromFlag("admin-addr") {
			if node := connect.SecuredNode(ctx, env); node != nil {
				addr = node.AdminAddr
				o.TLS = connect.Unverified
			}
		}
		probe := o.Live
		if ready {
			probe = o.Ready
		}
		ok, text, err := probe(ctx, addr, timeout)
		if o.TLS == nil && errors.Is(err, adminclient.ErrRefused) && connect.SpeaksTLS(ctx, addr) {
			o.TLS = connect.Unverified
			ok, text, err = probe(ctx, addr, timeout)
		}
		if err == nil && !ok {
			return exit.Errorf(exit.NotHeld, "%s", text)
		}
		return err
	}
	return cmd
}

// dialAddr replaces a wildcard host with loopback.
func dialAddr(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if ip := net.ParseIP(host); err == nil && (host == "" || (ip != nil && ip.IsUnspecified())) {
		host = "127.0.0.1"
		if ip != nil && ip.To4() == nil {
			host = "::1"
		}
		return net.JoinHostPort(host, port)
	}
	return addr
}

package connect

import (
	"os"
	"os/user"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/internal/redact"
)

// AdminFlags adds --admin-endpoints, --cluster-name and the credential flags to a command. The table tells which of
// them were set.
func AdminFlags(env *cli.Env, cmd *cobra.Command) (*adminclient.Client, *settings.Table) {
	o := &adminclient.Client{Endpoints: DevAddrs(DevBasePort, AdminPort)}
	t := settings.New()
	credentials := new(Credentials)
	t.Endpoints(&o.Endpoints, "admin-endpoints", "Admin (HTTP) addresses of the nodes")
	t.String(&o.ClusterName, "cluster-name", "name", "Refuse to use a cluster with any other name")
	credentials.Flags(env, cmd, t, func() error {
		if len(o.Endpoints) == 0 {
			return exit.Configf("--admin-endpoints is empty: list the nodes' admin addresses, for example 127.0.0.1:7422")
		}
		if t.Assumed("admin-endpoints") {
			o.ClientEndpoints = env.Getenv("HOLDFAST_ENDPOINTS")
		}
		o.Operator = operatorName(env)
		o.Dial = env.DialAdmin
		credentials.authenticate(o)
		if t.Assumed("admin-endpoints") && *credentials == (Credentials{}) {
			if node := SecuredNode(cmd.Context(), env); node != nil {
				return useNode(o, node)
			}
		}
		return NormalizeAdmins(o.Endpoints)
	})
	return o, t
}

// ChangeTimeout is how long a change waits for a leader by default.
const ChangeTimeout = 10 * time.Second

// LeaderFlags is AdminFlags plus --timeout, for a command that needs the leader.
func LeaderFlags(env *cli.Env, cmd *cobra.Command) *adminclient.Client {
	o, _ := AdminFlags(env, cmd)
	o.Timeout = ChangeTimeout
	env.Flags(cmd).Duration(&o.Timeout, "timeout", "Maximum time to retry while no leader is reachable")
	return o
}

// RetryFlags is AdminFlags plus --timeout, for a read-only command that calls Retry.
func RetryFlags(env *cli.Env, cmd *cobra.Command, timeout time.Duration) *adminclient.Client {
	o, _ := AdminFlags(env, cmd)
	o.Timeout = timeout
	env.Flags(cmd).Duration(&o.Timeout, "timeout", "Maximum time to retry while no leader is reachable; then any node's answer is used")
	return o
}

// NormalizeAdmins normalizes the addresses of --admin-endpoints in place.
func NormalizeAdmins(endpoints []string) error {
	for i, endpoint := range endpoints {
		addr, err := adminclient.NormalizeEndpoint(endpoint)
		if err != nil {
			return exit.Configf("--admin-endpoints %v", redact.AddressError(err, adminclient.AddressForms, endpoints[i:]...))
		}
		endpoints[i] = addr
	}
	return nil
}

func operatorName(env *cli.Env) string {
	name := env.Getenv("SUDO_USER")
	if u, err := user.Current(); err == nil && name == "" {
		name = u.Username
	}
	if host, err := os.Hostname(); err == nil {
		name += "@" + host
	}
	return name
}

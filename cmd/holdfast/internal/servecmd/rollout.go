package servecmd

import (
	"context"
	"fmt"
	"net"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/rollout"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
)

// envRolloutNodes is the variable with which the Helm chart adds a check of the running cluster to "serve
// --check-config". It is not a flag or a command, because the chart must also work with images that lack the check.
const envRolloutNodes = "HOLDFAST_ROLLOUT_NODES"

// checkRollout checks the change that the environment describes, if any, against the running cluster.
func checkRollout(ctx context.Context, env *cli.Env, clusterName string) error {
	plan := rollout.Plan{Cluster: clusterName, Restarts: true}
	endpoints := []string(nil)
	t := settings.New()
	t.List(&plan.Nodes, "rollout-nodes", "name,...", "")
	t.Bool(&plan.Restarts, "rollout-restarts", "")
	t.Endpoints(&endpoints, "admin-endpoints", "")
	var credentials connect.Credentials
	credentials.Declare(t)
	if env.Getenv(envRolloutNodes) == "" {
		return nil
	}
	if err := t.Load(settings.Sources{Environ: env.Environ}); err != nil {
		return err
	}
	if len(plan.Nodes) == 0 || len(endpoints) < len(plan.Nodes) {
		return exit.Configf("%s: list the pods, and the admin address of each in HOLDFAST_ADMIN_ENDPOINTS", envRolloutNodes)
	}
	clients := []func() *adminclient.Client{func() *adminclient.Client { return new(adminclient.Client) }}
	// The certificate does not exist yet if this change turns TLS on, and then no node requires it.
	if conf, _ := credentials.TLS(); conf != nil {
		clients = append(clients, func() *adminclient.Client { return &adminclient.Client{TLS: credentials.TLS} })
	}
	text, err := rollout.Check(ctx, plan, endpoints, net.DefaultResolver.LookupHost, clients...)
	if err != nil {
		return exit.Errorf(exit.Refused, "unsafe change: %v", err)
	}
	_, err = fmt.Fprintf(env.Out, "the change can proceed: %s\n", text)
	return err
}

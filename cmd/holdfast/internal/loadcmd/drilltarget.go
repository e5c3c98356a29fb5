package loadcmd

import (
	"context"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/drill"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
)

// checkAccess returns an error if the nodes refuse this client: its TLS settings or its secret are wrong, or
// they belong to different clusters. The drill would take such nodes for unhealthy and wait for them. Any other
// failure is left to that wait. On success it sets the cluster's name and ID.
func checkAccess(ctx context.Context, env *cli.Env, cfg *drillConfig) error {
	ctx, cancel := context.WithTimeout(ctx, cfg.Patience)
	defer cancel()
	var endpoints []string
	for _, n := range cfg.Nodes {
		endpoints = append(endpoints, n.Addr)
	}
	dialer := connect.NewDialer(env, cfg.user, endpoints)
	dialer.ClusterName = cfg.ClusterName
	cl, err := dialer.Dial(ctx)
	if err == nil {
		defer cl.Close()
		cfg.Cluster = cl.Cluster().Name
		cfg.ClusterID = cl.Cluster().ID
		return nil
	}
	refused := exit.Of(err).Code == exit.Refused
	if cfg.defaultNodes {
		hint := "tried the default addresses, " + strings.Join(endpoints, ", ") +
			": for another cluster set --nodes, because a drill never takes its target from HOLDFAST_ENDPOINTS"
		if refused {
			return exit.Errorf(exit.Refused, "%v; %s", err, hint)
		}
		env.Warnf("no leader yet; %s", hint)
	}
	if refused {
		return err
	}
	return nil
}

// adminEndpoints returns the admin addresses. nodeAt has the index of the node for each that it derives from --nodes.
func (c *drillConfig) adminEndpoints() (endpoints []string, nodeAt map[string]int) {
	if len(c.admins) > 0 {
		return c.admins, nil
	}
	nodeAt = map[string]int{}
	for i, n := range c.Nodes {
		if addr := defaultAdminAddr(n.Addr, c.basePort); addr != "" {
			endpoints = append(endpoints, addr)
			nodeAt[addr] = i
		}
	}
	return endpoints, nodeAt
}

// identifyTimeout bounds the requests for the nodes' versions. A drill runs without them.
const identifyTimeout = 3 * time.Second

// identify adds the nodes' versions to the drill, and the cluster's name if the client protocol did not give it.
func identify(ctx context.Context, cfg *drillConfig) {
	endpoints, nodeAt := cfg.adminEndpoints()
	for place, s := range cfg.user.Admin(endpoints...).Statuses(ctx, identifyTimeout) {
		if !s.Responded() || (cfg.ClusterID != "" && s.ClusterID != cfg.ClusterID) {
			continue
		}
		cfg.Cluster = s.Cluster
		cfg.ClusterID = s.ClusterID
		// The names in --nodes are for the stop command, and need not be node IDs.
		i, known := nodeAt[s.Address]
		if !known {
			i = slices.IndexFunc(cfg.Nodes, func(n drill.Node) bool { return n.Name == s.Node })
			if i < 0 {
				i = place
			}
		}
		if i < len(cfg.Nodes) {
			cfg.Nodes[i].Version = s.Version
		}
	}
}

// defaultAdminAddr returns the admin address of a node whose client port is a default one, or else "".
func defaultAdminAddr(clientAddr string, basePort int) string {
	host, port, _ := net.SplitHostPort(clientAddr)
	for _, base := range []int{basePort, connect.DevBasePort} {
		if i := slices.Index(connect.DevAddrs(base, connect.ClientPort), net.JoinHostPort("127.0.0.1", port)); i >= 0 {
			_, admin, _ := net.SplitHostPort(connect.DevAddrs(base, connect.AdminPort)[i])
			return net.JoinHostPort(host, admin)
		}
	}
	return ""
}

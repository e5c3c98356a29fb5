package command

import (
	"context"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/client"
)

// checkUnnamedCluster checks HOLDFAST_CLUSTER_NAME if the leader speaks only protocol version 1, which does not
// tell the name. Release 374427d ignores the variable in lock commands, and scripts share it with "serve". So the
// cluster is refused only if the admin API shows that it has another name. --cluster-name, which no such script
// passes, always needs version 2.
func (a *app) checkUnnamedCluster(ctx context.Context, cl *client.Client, endpoints []string) error {
	c := a.credentials.given()
	if c.clusterName == "" || c.nameIsFlag || cl.Cluster().Name != "" {
		return nil
	}
	switch name := clusterAt(c.in(ctx), endpoints, a.implicitAdmins()); {
	case ctx.Err() != nil:
		return ctx.Err()
	case name == "":
		a.warnf("cannot check that this is cluster %q (HOLDFAST_CLUSTER_NAME): the leader runs an older release; "+
			"upgrade it, or set HOLDFAST_ADMIN_ENDPOINTS to its cluster", c.clusterName)
	case name != c.clusterName:
		return failf(ExitRefused, "connect: the endpoints belong to cluster %q, but HOLDFAST_CLUSTER_NAME is %q: correct it or --endpoints", name, c.clusterName)
	}
	return nil
}

// implicitAdmins returns the valid addresses that an operator command would use without --admin-endpoints.
func (a *app) implicitAdmins() (admins []string) {
	list := a.getenv("HOLDFAST_ADMIN_ENDPOINTS")
	if list == "" && !a.credentials.plaintextSecret() {
		return devAddrs(devBasePort, 2)
	}
	for item := range strings.SplitSeq(list, ",") {
		if addr, err := normalizeAdminEndpoint(strings.TrimSpace(item)); err == nil {
			admins = append(admins, addr)
		}
	}
	return admins
}

// clusterAt returns the name of the cluster to which the client endpoints lead, or "" if none of the admin
// addresses belongs to it.
func clusterAt(ctx context.Context, endpoints, admins []string) string {
	statuses := pollUntilLeader(ctx, admins, func(nodeStatus) bool { return true })
	statuses = slices.DeleteFunc(statuses, func(s nodeStatus) bool { return !s.responded() })
	for len(statuses) > 0 {
		first := statuses[0]
		members := slices.DeleteFunc(slices.Clone(statuses), func(s nodeStatus) bool { return !s.sameCluster(first) })
		if servesEndpoints(ctx, members, strings.Join(endpoints, ",")) == nil {
			return first.Cluster
		}
		statuses = slices.DeleteFunc(statuses, first.sameCluster)
	}
	return ""
}

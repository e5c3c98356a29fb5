package httpapi

import (
	"net/url"

	"github.com/holdfast-lock/holdfast/cluster/internal/web"
)

// From the caller's network, the leader's address can lead to another cluster, which would grant a key that is
// held in this one. A redirect therefore names its cluster. It does so in the query, because that is the only
// part of the repeated request that a server can choose.
const clusterIDParameter = "cluster_id"

// redirect answers a request that was not executed here. live reports whether this node is in contact with
// a serving leader.
func (x *exchange) redirect(live bool) {
	switch status := x.s.cfg.Node.Status(); {
	case !live || status.LeaderID == "" || status.LeaderID == status.NodeID || status.ClusterID == "":
		x.fail(noLeader, "no leader is available, and the request was not executed: retry here or at another node")
	case status.LeaderHTTPAddr == "":
		x.fail(noLeader, "the leader, %s, has advertised no HTTP address, and the request was not executed: start every node with --http-addr", status.LeaderID)
	default:
		query := x.r.URL.Query()
		query.Set(clusterIDParameter, status.ClusterID)
		x.waiting.addTo(query)
		to := url.URL{Scheme: "http", Host: status.LeaderHTTPAddr, Path: x.route.path, RawQuery: query.Encode()}
		if x.r.TLS != nil {
			to.Scheme = "https"
		}
		x.w.Header().Set("Location", to.String())
		x.fail(notLeader, "this node is not the leader: repeat the request at %s (curl does so with -L)", &to)
	}
}

// checkCluster refuses a request that is meant for another cluster, by its headers or by the redirect that it
// follows. It removes the redirect's parameter from the query, and returns false if it has responded.
func (x *exchange) checkCluster() bool {
	if err := web.CheckCluster(x.r, x.s.cfg.Node.Status); err != nil {
		x.fail(wrongCluster, "%v", err)
		return false
	}
	query, err := url.ParseQuery(x.r.URL.RawQuery)
	ids := query[clusterIDParameter]
	if err != nil || len(ids) != 1 {
		return true // readFields rejects a malformed query and a repeated parameter
	}
	switch status := x.s.cfg.Node.Status(); status.ClusterID {
	case "":
		x.fail(noLeader, "this node has not joined a cluster, and the request was not executed: retry at another node")
	case ids[0]:
		query.Del(clusterIDParameter)
		x.r.URL.RawQuery = query.Encode()
		return true
	default:
		x.fail(wrongCluster, "the request was redirected from the cluster with ID %s, but this address leads to node %s of cluster %s with ID %s: "+
			"give each node an --advertise-http-addr that leads to it from the caller's network, or use a load balancer",
			web.Quote(ids[0]), status.NodeID, status.ClusterName, status.ClusterID)
	}
	return false
}

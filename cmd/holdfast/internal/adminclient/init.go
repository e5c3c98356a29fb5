package adminclient

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// Init lets empty nodes form a cluster, and waits for its leader. It retries while a node or the leader is missing, until the timeout.
func (c *Client) Init(ctx context.Context) (adminapi.Changed, error) {
	end := time.Now().Add(c.Timeout)
	for {
		done, err := c.initOnce(ctx)
		if !errors.Is(err, ErrUnavailable) || time.Now().After(end) || !sleep.For(ctx, RetryInterval) {
			return done, err
		}
	}
}

// initOnce asks the first node that accepts changes from here, which by default is only that of this machine.
func (c *Client) initOnce(ctx context.Context) (done adminapi.Changed, err error) {
	nodes, err := c.UsableNodes(ctx)
	if err != nil {
		return done, err
	}

	// The statuses tell whether the cluster has formed. Unlike the route, they need no admin's rights.
	var leaderless error
	for _, node := range nodes {
		switch {
		case node.ClusterID == "":
		case node.Leader.ClientAddr != "": // unlike its name, known only once a quorum has stored its takeover
			return adminapi.Changed{Done: adminapi.AlreadyFormed, Cluster: node.Cluster, ClusterID: node.ClusterID}, nil
		case node.Leader.Node != "":
			leaderless = Errorf(ErrUnavailable, "the cluster has formed already, but its leader %s is still taking over", node.Leader.Node)
		default:
			leaderless = Errorf(ErrUnavailable, "the cluster has formed already, but %s knows no leader: it is waiting for %s",
				node.Node, cmp.Or(node.Waiting, "an election"))
		}
	}
	if leaderless != nil {
		return done, leaderless
	}

	for _, node := range nodes {
		done, err = c.initAt(ctx, node.Endpoint)
		if !errors.Is(err, ErrForbidden) {
			break
		}
	}
	return done, err
}

func (c *Client) initAt(ctx context.Context, addr string) (done adminapi.Changed, err error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second) // longer than the node's own timeout
	defer cancel()

	code, body, err := c.post(ctx, addr, "/v1/init", "application/json", []byte("{}"))
	if err == nil {
		err = refusalOf(code, body)
	}
	switch {
	case err != nil:
		return done, nodeError(addr, err)
	case code == http.StatusOK:
		return done, json.Unmarshal(body, &done)
	case code == http.StatusServiceUnavailable:
		return done, Errorf(ErrUnavailable, "%s", errorText(body))
	}
	return done, Errorf(ErrRefused, "%s", errorText(body))
}

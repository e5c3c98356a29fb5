package adminclient

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/redact"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// Client calls the admin API of one cluster. Set its fields before the first call. It serves one command, and is
// not safe for concurrent use.
type Client struct {
	Endpoints []string      // admin addresses; see NormalizeEndpoint
	Timeout   time.Duration // for retries while there is no leader
	Operator  string        // the operator's name, for the nodes' logs

	// ClusterName, if not empty, is the name that the cluster must have.
	ClusterName string
	// ClientEndpoints, if not empty, is the value of HOLDFAST_ENDPOINTS: client addresses that must lead to the
	// same cluster. Set it if Endpoints are only a default.
	ClientEndpoints string

	// OnlyEndpoints keeps the client from trying the address that the leader advertises.
	OnlyEndpoints bool

	// AwaitTLSChange makes Retry wait for nodes that use TLS while the client does not, or the reverse.
	AwaitTLSChange bool

	// TLS and Secret supply the credentials, and are nil if there are none. They are called for each request,
	// so a long-running command picks up renewed files.
	TLS    func() (*tls.Config, error)
	Secret func() (string, error)

	// Dial, if not nil, replaces the real network.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	pinned    clusterIdentity // the cluster with which a change has begun
	confirmed clusterIdentity // known to be the cluster of ClientEndpoints
	reached   sync.Map        // ip:port by endpoint; see dialerFor
}

// Cluster returns the name of the cluster with which a change has begun, or "".
func (c *Client) Cluster() string { return c.pinned.name }

// plaintextSecret reports whether a secret would be sent without TLS, to an unverified server.
func (c *Client) plaintextSecret() bool { return c.Secret != nil && c.TLS == nil }

func (c *Client) tlsConfig() (*tls.Config, error) {
	if c.TLS == nil {
		return nil, nil
	}
	return c.TLS()
}

// RetryInterval is the pause between attempts while there is no leader.
const RetryInterval = 200 * time.Millisecond

const statusTimeout = 2 * time.Second // per node

// leader returns the node to send a request to. It prefers the addresses that the user gave to
// the one that the leader advertises, which may be valid only on the leader's machine. If neither is
// reachable it returns a follower, which forwards changes. For a change, a follower is also preferred
// to the advertised address, because by default nodes accept changes only from their own machine and
// from each other.
func (c *Client) leader(ctx context.Context, change bool) (NodeStatus, error) {
	statuses, err := c.UsableNodes(ctx)
	if err != nil {
		return NodeStatus{}, err
	}
	if leader := leaderOf(statuses); leader != nil {
		return *leader, nil
	}
	var follower NodeStatus
	var advertised []string
	for _, s := range statuses {
		switch {
		case s.Leader.Node == "":
		case change && s.Role == adminapi.RoleFollower:
			return s, nil
		default:
			follower = s
			if s.Leader.AdminAddr != "" && !c.plaintextSecret() && !c.OnlyEndpoints && !slices.Contains(c.Endpoints, s.Leader.AdminAddr) {
				advertised = append(advertised, s.Leader.AdminAddr)
			}
		}
	}
	if !follower.Responded() {
		return follower, errNoLeader(statuses)
	}
	// On this machine, an advertised loopback address may belong to a node of another cluster.
	leader := leaderOf(c.pollUntilLeader(ctx, slices.Compact(slices.Sorted(slices.Values(advertised))), follower.sameCluster))
	if leader != nil && follower.sameCluster(*leader) {
		return *leader, nil
	}
	return follower, nil
}

// onLeader calls f with the leader's address. It retries while there is no leader or f asks for a
// retry, and returns the last error after the timeout. For a change, the address may be that of a
// follower, which forwards it. The first call fixes the cluster for the rest of the command.
func (c *Client) onLeader(ctx context.Context, change bool, f func(ctx context.Context, addr string) (retry bool, err error)) error {
	end := time.Now().Add(c.Timeout)
	for {
		node, err := c.leader(ctx, change)
		retry := true
		if err == nil {
			c.pin(node)
			err = c.reach(ctx, node, change, func(addr string) (err error) {
				retry, err = f(ctx, addr)
				return err
			})
		}
		if err == nil || !retry || errors.Is(err, ErrRefused) || time.Now().After(end) {
			return err
		}
		if !sleep.For(ctx, RetryInterval) {
			return err
		}
	}
}

// ForChanges returns a client of the same cluster that can make changes without delay, whichever node leads. It uses
// only the endpoints that respond and accept changes from here, which by default is only that of this machine's node.
func (c *Client) ForChanges(ctx context.Context) (*Client, error) {
	var nodes []NodeStatus
	err := c.onLeader(ctx, true, func(ctx context.Context, _ string) (retry bool, err error) {
		nodes, err = c.UsableNodes(ctx)
		return true, err
	})

	narrowed := &Client{
		Timeout: max(c.Timeout, statusTimeout), Operator: c.Operator, OnlyEndpoints: true,
		TLS: c.TLS, Secret: c.Secret, Dial: c.Dial, pinned: c.pinned,
	}
	for _, node := range nodes {
		refusal := c.checkAcceptsChanges(ctx, node.Endpoint)
		if refusal == nil {
			narrowed.Endpoints = append(narrowed.Endpoints, node.Endpoint)
		}
		err = cmp.Or(err, refusal)
	}

	if len(narrowed.Endpoints) == 0 {
		return nil, err
	}
	return narrowed, nil
}

// checkAcceptsChanges sends a change without a body, which a node finds invalid only after it has accepted the sender.
func (c *Client) checkAcceptsChanges(ctx context.Context, addr string) error {
	ctx, cancel := withResponseTimeout(ctx, statusTimeout)
	defer cancel()
	header := c.header()
	header.Set("Content-Type", "application/json")
	code, body, err := c.roundTrip(ctx, http.MethodPost, addr, "/v1/members/promote", nil, header)
	if err != nil {
		return nodeError(addr, err)
	}
	return refusalOf(code, body)
}

// change sends a change to the leader. Every change is idempotent, so it is safe to retry.
func (c *Client) change(ctx context.Context, path string, change adminapi.Change) (done adminapi.Changed, err error) {
	body, err := json.Marshal(change)
	if err != nil {
		return done, err
	}
	return c.send(ctx, path, "application/json", body, 30*time.Second) // longer than the node's own timeout
}

// send posts content to the leader, with limit as the timeout of each attempt.
func (c *Client) send(ctx context.Context, path, contentType string, content []byte, limit time.Duration) (done adminapi.Changed, err error) {
	lost := false     // a response was lost, so the change may have been applied
	rejected := false // the leader examined the change and rejected it
	err = c.onLeader(ctx, true, func(ctx context.Context, addr string) (bool, error) {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		code, body, err := c.post(ctx, addr, path, contentType, content)
		// Only an immediate break answers 404 for a missing grant. Elsewhere that status must not read as a free key.
		if err == nil && code == http.StatusNotFound && path != breakPath {
			return false, Errorf(ErrRefused, "%s or its leader does not know the route %s: "+
				"check that the address is a node's admin port, and upgrade all nodes", redact.URL(addr), path)
		}
		if err == nil {
			err = refusalOf(code, body)
		}
		if errors.Is(err, ErrRefused) {
			return false, err
		}
		if err != nil {
			lost = true
			return true, Errorf(ErrIndeterminate, "no response from %s; the change may have been applied: %v", redact.URL(addr), err)
		}
		switch code {
		case http.StatusOK:
			return false, json.Unmarshal(body, &done)
		case http.StatusMisdirectedRequest, http.StatusServiceUnavailable:
			return true, Errorf(ErrUnavailable, "%s", errorText(body))
		case http.StatusGatewayTimeout:
			lost = true
			return true, Errorf(ErrIndeterminate, "%s", errorText(body))
		case http.StatusNotFound, http.StatusGone:
			if lost {
				done.Done = "the lock is no longer held with that token"
				return false, nil
			}
			return false, Errorf(ErrNotHeld, "%s", errorText(body))
		}
		rejected = true
		return false, Errorf(ErrRefused, "%s", errorText(body))
	})
	if lost && !rejected && (errors.Is(err, ErrUnavailable) || errors.Is(err, ErrRefused)) {
		err = Errorf(ErrIndeterminate, "the change may have been applied by a node that did not respond; last error: %v", err)
	}
	// After a lost response, done may not come from a node.
	done.Cluster = c.pinned.name
	done.ClusterID = c.pinned.id
	return done, err
}

// post sends one request for a change to the node at addr, in the operator's name.
func (c *Client) post(ctx context.Context, addr, path, contentType string, content []byte) (code int, body []byte, err error) {
	header := c.header()
	header.Set("Content-Type", contentType)
	header.Set("Holdfast-Operator", escape.Text(c.Operator))
	return c.roundTrip(ctx, http.MethodPost, addr, path, bytes.NewReader(content), header)
}

// read fetches a JSON document from the leader, if necessary through a follower, or else from any node.
func (c *Client) read(ctx context.Context, path string, into any) error {
	node, err := c.leader(ctx, false)
	if err == nil {
		if !node.IsLeader() && c.readFrom(ctx, node.Endpoint, through(node.Leader.Node)+path, into) == nil {
			return nil
		}
		if !node.Replaying {
			return c.readNode(ctx, node, path, into)
		}
		err = Errorf(ErrUnavailable, "the leader, %s, is unreachable", node.Leader.Node)
	}
	if errors.Is(err, ErrRefused) {
		return err
	}
	return c.readAnyNode(ctx, path, into, err)
}

// readAnyNode fetches a JSON document from the first node that serves it. noLeader says why the leader has not.
func (c *Client) readAnyNode(ctx context.Context, path string, into any, noLeader error) error {
	statuses, _ := c.UsableNodes(ctx)
	slices.SortStableFunc(statuses, func(a, b NodeStatus) int { return replayRank(a) - replayRank(b) })

	var unavailable error // of the best node, which says most about what to do
	for _, s := range statuses {
		err := c.readNode(ctx, s, path, into)
		if err == nil || errors.Is(err, ErrRefused) {
			return err
		}
		unavailable = cmp.Or(unavailable, err)
	}
	if unavailable == nil {
		return noLeader
	}
	return Errorf(ErrUnavailable, "%v; %v", noLeader, unavailable)
}

// replayRank puts the nodes with a complete lock table first, and those without any data last.
func replayRank(s NodeStatus) int {
	switch {
	case s.ClusterID == "":
		return 2
	case s.Replaying:
		return 1
	}
	return 0
}

// readLeader is read within onLeader.
func (c *Client) readLeader(ctx context.Context, path string, into any) error {
	return c.onLeader(ctx, false, func(ctx context.Context, addr string) (bool, error) { return true, c.readFrom(ctx, addr, path, into) })
}

// readFrom fetches a JSON document from the node at addr.
func (c *Client) readFrom(ctx context.Context, addr, path string, into any) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := c.getJSON(ctx, addr, path, c.header(), into); err != nil {
		return nodeError(addr, err)
	}
	return nil
}

// Retry calls the read-only f once a node has a leader, and again while f finds the cluster unavailable. At the
// timeout it calls f a last time even without a leader, so that f can use a node's stale state or explain the
// failure. With a timeout of 0, that is the only call.
func (c *Client) Retry(ctx context.Context, f func() error) error {
	for end := time.Now().Add(c.Timeout); time.Now().Before(end) && ctx.Err() == nil; {
		statuses, err := c.UsableNodes(ctx)
		if errors.Is(err, ErrRefused) && !(c.AwaitTLSChange && isTLSMismatch(err)) {
			break
		}
		if slices.ContainsFunc(statuses, NodeStatus.HasLeader) {
			if err := f(); !errors.Is(err, ErrUnavailable) {
				return err
			}
		}
		sleep.For(ctx, RetryInterval)
	}
	return f()
}

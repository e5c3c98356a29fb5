package command

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/user"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/admin"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
)

// adminClient calls a cluster's admin API on behalf of the operator commands.
type adminClient struct {
	admins  []string
	timeout time.Duration // for finding the leader and making a change
	name    string        // operator's name, for the nodes' logs
	target  target
}

const (
	statusTimeout = 2 * time.Second        // per node
	retryInterval = 200 * time.Millisecond // while there is no leader
)

// adminFlags adds --admin-endpoints and the credential flags to a read-only command, which uses any
// node's answer if there is no leader. The caller must load the returned table.
func (a *app) adminFlags(cmd *cobra.Command) (*adminClient, *settings.Table) {
	o := &adminClient{admins: devAddrs(devBasePort, 2), timeout: 10 * time.Second, name: a.operatorName()}
	shared := settings.New()
	shared.List(&o.admins, "admin-endpoints", "host:port,...", "Admin (HTTP) addresses of the nodes")
	shared.String(&o.target.name, "cluster-name", "name", "Refuse to use a cluster with any other name")
	a.credentialSettings(shared)
	o.target.clientEndpoints = func() string {
		if !shared.Assumed("admin-endpoints") {
			return ""
		}
		return a.getenv(envEndpoints)
	}
	a.bind(cmd, shared)
	return o, shared
}

// leaderFlags is adminFlags plus --timeout, for a command that needs the leader.
func (a *app) leaderFlags(cmd *cobra.Command) (*adminClient, *settings.Table) {
	o, shared := a.adminFlags(cmd)
	local := settings.NewLocal()
	local.Duration(&o.timeout, "timeout", "Maximum time to retry while no leader is reachable")
	a.bind(cmd, local)
	return o, shared
}

// loadAdmins is load for a table with --admin-endpoints. It normalizes the addresses.
func (a *app) loadAdmins(t *settings.Table, admins *[]string) error {
	if err := a.load(t); err != nil {
		return err
	}
	if len(*admins) == 0 {
		return configf("--admin-endpoints is empty: list the nodes' admin addresses, for example 127.0.0.1:7422")
	}
	for i, endpoint := range *admins {
		addr, err := normalizeAdminEndpoint(endpoint)
		if err != nil {
			return configf("--admin-endpoints %v", err)
		}
		(*admins)[i] = addr
	}
	return nil
}

func (a *app) operatorName() string {
	name := a.getenv("SUDO_USER")
	if u, err := user.Current(); err == nil && name == "" {
		name = u.Username
	}
	if host, err := os.Hostname(); err == nil {
		name += "@" + host
	}
	return name
}

// leader returns the node to send a request to. It prefers the addresses that the user gave to
// the one that the leader advertises, which may be valid only on the leader's machine. If neither is
// reachable it returns a follower, which forwards changes. For a change, a follower is also preferred
// to the advertised address, because by default nodes accept changes only from their own machine and
// from each other.
func (o *adminClient) leader(ctx context.Context, change bool) (nodeStatus, error) {
	statuses, err := o.usableNodes(ctx)
	if err != nil {
		return nodeStatus{}, err
	}
	if leader := leaderOf(statuses); leader != nil {
		return *leader, nil
	}
	var follower nodeStatus
	var advertised []string
	for _, s := range statuses {
		switch {
		case s.Leader.Node == "":
		case change && s.Role == string(cluster.RoleFollower):
			return s, nil
		default:
			follower = s
			if s.Leader.AdminAddr != "" && !credentialsOf(ctx).plaintextSecret() && !slices.Contains(o.admins, s.Leader.AdminAddr) {
				advertised = append(advertised, s.Leader.AdminAddr)
			}
		}
	}
	if !follower.responded() {
		return follower, failf(ExitUnavailable, "the cluster has no leader")
	}
	// On this machine, an advertised loopback address may belong to a node of another cluster.
	leader := leaderOf(pollUntilLeader(ctx, slices.Compact(slices.Sorted(slices.Values(advertised))), follower.sameCluster))
	if leader != nil && follower.sameCluster(*leader) {
		return *leader, nil
	}
	return follower, nil
}

// pollUntilLeader fetches the status of all nodes. Once a wanted node reports that it is the leader, the
// rest get only a short grace period, so that a hung node does not delay the command.
func pollUntilLeader(ctx context.Context, admins []string, wanted func(nodeStatus) bool) []nodeStatus {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return streamStatuses(ctx, admins, statusTimeout, func(s nodeStatus) {
		if s.isLeader() && wanted(s) {
			time.AfterFunc(retryInterval, cancel)
		}
	})
}

// leaderOf returns the leader, or nil. If two nodes claim leadership, the higher term wins: a partitioned
// leader takes a moment to step down.
func leaderOf(statuses []nodeStatus) (leader *nodeStatus) {
	for i, s := range statuses {
		if s.isLeader() && (leader == nil || s.Term > leader.Term) {
			leader = &statuses[i]
		}
	}
	return leader
}

// onLeader calls f with the leader's address. It retries while there is no leader or f asks for a
// retry, and returns the last error after the timeout. For a change, the address may be that of a
// follower, which forwards it. The first call fixes the cluster for the rest of the command.
func (o *adminClient) onLeader(ctx context.Context, change bool, f func(ctx context.Context, addr string) (retry bool, err error)) error {
	end := time.Now().Add(o.timeout)
	for {
		node, err := o.leader(ctx, change)
		retry := true
		if err == nil {
			o.target.pin(node)
			retry, err = f(ctx, node.Address)
		}
		if err == nil || !retry || isRefusal(err) || time.Now().After(end) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(retryInterval):
		}
	}
}

// change sends a change to the leader. Every change is idempotent, so it is safe to retry.
func (o *adminClient) change(ctx context.Context, path string, c admin.Change) (done admin.Changed, err error) {
	body, err := json.Marshal(c)
	if err != nil {
		return done, err
	}
	return o.send(ctx, path, "application/json", body, 30*time.Second) // longer than the node's own timeout
}

// send posts content to the leader, with limit as the timeout of each attempt.
func (o *adminClient) send(ctx context.Context, path, contentType string, content []byte, limit time.Duration) (done admin.Changed, err error) {
	lost := false     // a response was lost, so the change may have been applied
	rejected := false // the leader examined the change and rejected it
	err = o.onLeader(ctx, true, func(ctx context.Context, addr string) (bool, error) {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		header := o.target.header()
		header.Set("Content-Type", contentType)
		header.Set("Holdfast-Operator", admin.Visible(o.name))
		code, body, err := roundTrip(ctx, http.MethodPost, addr, path, bytes.NewReader(content), header)
		if err == nil {
			err = refusalOf(code, body)
		}
		if isRefusal(err) {
			return false, err
		}
		if err != nil {
			lost = true
			return true, failf(ExitIndeterminate, "no response from %s; the change may have been applied: %v", addr, err)
		}
		switch code {
		case http.StatusOK:
			return false, json.Unmarshal(body, &done)
		case http.StatusMisdirectedRequest, http.StatusServiceUnavailable:
			return true, failf(ExitUnavailable, "%s", errorText(body))
		case http.StatusGatewayTimeout:
			lost = true
			return true, failf(ExitIndeterminate, "%s", errorText(body))
		case http.StatusNotFound:
			if lost {
				done.Done = "the lock is no longer held with that token"
				return false, nil
			}
			return false, failf(ExitNotHeld, "%s", errorText(body))
		}
		rejected = true
		return false, failf(ExitRefused, "%s", errorText(body))
	})
	if code, text := exitStatus(err); lost && !rejected && (code == ExitUnavailable || code == ExitRefused) {
		err = failf(ExitIndeterminate, "the change may have been applied by a node that did not respond; last error: %s", text)
	}
	done.Cluster, done.ClusterID = o.target.pinned.name, o.target.pinned.id // older nodes do not report them
	return done, err
}

// read fetches a JSON document from the leader, or from any node if there is no leader.
func (o *adminClient) read(ctx context.Context, path string, into any) error {
	node, err := o.leader(ctx, false)
	if err == nil {
		return o.readFrom(ctx, node.Address, path, into)
	}
	if isRefusal(err) {
		return err
	}
	statuses, _ := o.usableNodes(ctx)
	for _, s := range statuses {
		if err := o.readFrom(ctx, s.Address, path, into); err == nil || isRefusal(err) {
			return err
		}
	}
	return err
}

func (o *adminClient) readFrom(ctx context.Context, addr, path string, into any) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := getJSON(ctx, addr, path, o.target.header(), into); err != nil {
		return nodeError(addr, err)
	}
	return nil
}

// printChange prints the result of a change and the cluster that made it.
func (a *app) printChange(out string, done admin.Changed) error {
	return a.print(out, done, func() error {
		_, err := fmt.Fprintf(a.Out, "%s (cluster %s)\n", done.Done, admin.Visible(done.Cluster))
		return err
	})
}

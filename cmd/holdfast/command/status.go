package command

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/admin"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
)

// nodeStatus is one node's status, or the error from fetching it.
type nodeStatus struct {
	Address string `json:"address"` // as given on the command line
	Error   string `json:"error,omitempty"`
	*admin.Status
}

// isLeader reports whether the node is the leader and serves clients.
func (s nodeStatus) isLeader() bool {
	return s.Status != nil && s.Role == string(cluster.RoleLeader)
}

// hasLeader reports whether the node is the leader or a ready follower of one.
func (s nodeStatus) hasLeader() bool {
	return s.isLeader() || s.Status != nil && s.Ready && s.Leader.Node != ""
}

func (a *app) newStatus() *cobra.Command {
	admins := devAddrs(devBasePort, 2)
	var timeout = 2 * time.Second
	cmd := &cobra.Command{
		Use:     "status",
		GroupID: "cluster",
		Short:   "Show the status of each node",
		Long: `Fetch the status from each node's admin port and print one row per node,
including unreachable ones. The exit code is 69 if there is no leader.`,
		Args: exactArgs(),
	}
	shared, local := settings.New(), settings.NewLocal()
	shared.List(&admins, "admin-endpoints", "host:port,...", "Admin (HTTP) addresses of the nodes")
	a.credentialSettings(shared)
	local.Duration(&timeout, "timeout", "Maximum time to wait for each node's response")
	a.bind(cmd, shared, local)
	out := a.outputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := a.loadAdmins(shared, &admins); err != nil {
			return err
		}
		statuses := fetchStatuses(cmd.Context(), admins, timeout)
		if err := a.print(*out, statuses, func() error { return a.statusTable(statuses) }); err != nil {
			return err
		}
		if slices.ContainsFunc(statuses, nodeStatus.hasLeader) {
			return nil
		}
		return failf(ExitUnavailable, "no reachable node is the leader or follows one")
	}
	return cmd
}

func (a *app) statusTable(statuses []nodeStatus) error {
	w := tabwriter.NewWriter(a.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "ADMIN\tNODE\tROLE\tLEADER\tTERM\tAPPLIED\tGRANTS\tWAITERS\tSESSIONS")
	for _, st := range statuses {
		if st.Status == nil {
			fmt.Fprintf(w, "%s\t-\tunreachable\t-\t-\t-\t-\t-\t-\n", st.Address)
			continue
		}
		leader := st.Leader.Node
		if leader == "" {
			leader = "-"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%d\t%d\t%d\t%d\t%d\n", st.Address, st.Node, st.Role, leader,
			st.Term, st.AppliedIndex, st.Grants, st.Waiters, st.Sessions)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	for _, st := range statuses {
		if st.Error != "" {
			fmt.Fprintf(a.Err, "holdfast: %s: %s\n", st.Address, st.Error)
		}
	}
	return nil
}

// fetchStatuses queries all nodes concurrently and returns the results in the order of admins.
func fetchStatuses(ctx context.Context, admins []string, timeout time.Duration) []nodeStatus {
	return streamStatuses(ctx, admins, timeout, func(nodeStatus) {})
}

// streamStatuses is fetchStatuses with a callback for each status as it arrives.
func streamStatuses(ctx context.Context, admins []string, timeout time.Duration, onStatus func(nodeStatus)) []nodeStatus {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	statuses := make([]nodeStatus, len(admins))
	var wg sync.WaitGroup
	for i, addr := range admins {
		wg.Go(func() {
			st := new(admin.Status)
			if err := getJSON(ctx, addr, "/v1/status", st); err != nil {
				statuses[i] = nodeStatus{Address: addr, Error: err.Error()}
				return
			}
			statuses[i] = nodeStatus{Address: addr, Status: st}
			onStatus(statuses[i])
		})
	}
	wg.Wait()
	return statuses
}

// maxResponseBytes limits the size of an admin API response.
const maxResponseBytes = 16 << 20

// getJSON fetches one JSON document from a node's admin port.
func getJSON(ctx context.Context, addr, path string, into any) error {
	code, body, err := get(ctx, addr, path)
	if err != nil {
		return err
	}
	if code != http.StatusOK {
		return fmt.Errorf("HTTP %d: %s", code, errorText(body))
	}
	if err := json.Unmarshal(body, into); err != nil {
		return fmt.Errorf("response is not from a holdfast node: %w", err)
	}
	return nil
}

// errorText extracts the error message from a response body.
func errorText(body []byte) string {
	var failure struct{ Error string }
	if err := json.Unmarshal(body, &failure); err == nil && failure.Error != "" {
		return failure.Error
	}
	text := strings.TrimSpace(string(body))
	if strings.Contains(text, "HTTP request to an HTTPS server") { // net/http's wording
		return "the node requires TLS: set --tls-ca"
	}
	return text
}

func get(ctx context.Context, addr, path string) (int, []byte, error) {
	return roundTrip(ctx, http.MethodGet, addr, path, nil, nil)
}

// sendRequest sends a request to a node's admin port. The caller closes the response body.
func sendRequest(ctx context.Context, method, addr, path string, body io.Reader, header http.Header) (*http.Response, error) {
	creds := credentialsOf(ctx)
	if !strings.Contains(addr, "://") {
		addr = creds.scheme() + addr
	}
	req, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(addr, "/")+path, body)
	if err != nil {
		return nil, err
	}
	if header != nil {
		req.Header = header
	}
	resp, err := creds.do(req)
	if u := (*url.Error)(nil); errors.As(err, &u) {
		err = u.Err // the caller adds the address
	}
	return resp, clarifyTransportError(err)
}

// clarifyTransportError rewords the errors that a wrong address or TLS flag causes. net/http has no
// types for them, so they are recognized by their text.
func clarifyTransportError(err error) error {
	var op *net.OpError
	switch {
	case err == nil:
	case errors.As(err, &op) && op.Op == "dial":
		return op.Err // the caller adds the address
	case strings.Contains(err.Error(), "HTTP response to HTTPS client"):
		return errors.New("the node does not use TLS: remove --tls-ca or unset HOLDFAST_TLS_CA")
	case strings.Contains(err.Error(), "malformed HTTP"):
		return errors.New("the response is not HTTP: use the node's admin address, not its client or peer address")
	}
	return err
}

func roundTrip(ctx context.Context, method, addr, path string, body io.Reader, header http.Header) (int, []byte, error) {
	resp, err := sendRequest(ctx, method, addr, path, body, header)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	return resp.StatusCode, text, err
}

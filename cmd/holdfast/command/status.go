package command

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/admin"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
)

// nodeStatus is one node's status, or the error from fetching it.
type nodeStatus struct {
	Address string `json:"address"` // from --admin-endpoints
	Error   string `json:"error,omitempty"`
	*admin.Status

	refused bool // Error is a refusal, not an outage
}

// failedStatus returns the status of a node that cannot be used.
func failedStatus(addr string, err error) nodeStatus {
	if isRefusal(err) {
		return nodeStatus{Address: addr, Error: err.Error(), refused: true}
	}
	return nodeStatus{Address: addr, Error: err.Error() + impliedPortHint(addr)}
}

// responded reports whether the node's status is known.
func (s nodeStatus) responded() bool { return s.Status != nil }

// isLeader reports whether the node is the leader and serves clients.
func (s nodeStatus) isLeader() bool {
	return s.Status != nil && s.Role == string(cluster.RoleLeader)
}

// hasLeader reports whether the node is the leader or a ready follower of one.
func (s nodeStatus) hasLeader() bool {
	return s.isLeader() || s.Status != nil && s.Ready && s.Leader.Node != ""
}

func (a *app) newStatus() *cobra.Command {
	var timeout = 2 * time.Second
	cmd := &cobra.Command{
		Use:     "status",
		GroupID: "cluster",
		Short:   "Show the status of each node",
		Long: `Fetch the status from each node's admin port and print one row per node,
including unreachable ones. The exit code is 69 if there is no leader, and 77
if the nodes reject the credentials or belong to another cluster.

LONGEST-LEASE is the longest lease or release delay granted so far, 255 s at
least. PROTOCOL-2 says whether --limit, --shared, --value, --at-least and long
leases are "unavailable" (until every member supports them), "available", or
"in-use" (so the cluster can no longer be downgraded). HTTP is the address of the
node's HTTP API for locks, if it has one.`,
		Args: exactArgs(),
	}
	o, shared := a.adminFlags(cmd)
	local := settings.NewLocal()
	local.Duration(&timeout, "timeout", "Maximum time to wait for each node's response")
	o.timeout = 0
	local.Duration(&o.timeout, "wait", "Maximum time to retry until a node has a leader")
	a.bind(cmd, local)
	out := a.outputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := a.loadAdmins(shared, &o.admins); err != nil {
			return err
		}
		var statuses []nodeStatus
		verdict := o.retry(cmd.Context(), func() error {
			statuses = o.fetchStatuses(cmd.Context(), timeout)
			return checkHasLeader(statuses)
		})
		return cmp.Or(a.print(*out, statuses, func() error { return a.statusTable(statuses) }), verdict)
	}
	return cmd
}

// checkHasLeader returns nil if a node is the leader or follows one.
func checkHasLeader(statuses []nodeStatus) error {
	if slices.ContainsFunc(statuses, nodeStatus.hasLeader) {
		return nil
	}
	if onlyRefusals(statuses) {
		return errNoUsableNode(statuses)
	}
	return failf(ExitUnavailable, "no reachable node is the leader or follows one")
}

func (a *app) statusTable(statuses []nodeStatus) error {
	w := tabwriter.NewWriter(a.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "ADMIN\tNODE\tROLE\tLEADER\tTERM\tAPPLIED\tGRANTS\tWAITERS\tSESSIONS\tLONGEST-LEASE\tPROTOCOL-2\tHTTP")
	for _, st := range statuses {
		if st.Status == nil {
			role := "unreachable"
			if st.refused {
				role = "refused"
			}
			fmt.Fprintf(w, "%s\t-\t%s\t-\t-\t-\t-\t-\t-\t-\t-\t-\n", st.Address, role)
			continue
		}
		leader := st.Leader.Node
		if leader == "" {
			leader = "-"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%d\t%d\t%d\t%d\t%d\t%s\t%s\t%s\n", st.Address, st.Node, st.Role, leader,
			st.Term, st.AppliedIndex, st.Grants, st.Waiters, st.Sessions,
			settings.FormatDuration(cmp.Or(st.LongestLease(), client.MaxLease)), cmp.Or(st.Protocol2, "-"), // an older node reports neither
			orDash(admin.Visible(st.HTTPAddr)))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	for _, st := range statuses {
		if st.Error != "" && !(st.refused && onlyRefusals(statuses)) { // the command's error lists those
			fmt.Fprintf(a.Err, "holdfast: %s: %s\n", st.Address, st.Error)
		}
		if st.isLeader() && st.Protocol2Problem != "" {
			fmt.Fprintf(a.Err, "holdfast: protocol 2 is unavailable: %s\n", admin.Visible(st.Protocol2Problem))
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
	statuses := make([]nodeStatus, len(admins))
	var wg sync.WaitGroup
	for i, addr := range admins {
		wg.Go(func() {
			ctx, cancel := withResponseTimeout(ctx, timeout)
			defer cancel()
			st := new(admin.Status)
			if err := getJSON(ctx, addr, "/v1/status", nil, st); err != nil {
				statuses[i] = failedStatus(addr, err)
				return
			}
			statuses[i] = nodeStatus{Address: addr, Status: st}
			onStatus(statuses[i])
		})
	}
	wg.Wait()
	return statuses
}

// onlyRefusals reports whether at least one node refused and all others are unreachable.
func onlyRefusals(statuses []nodeStatus) bool {
	return !slices.ContainsFunc(statuses, nodeStatus.responded) &&
		slices.ContainsFunc(statuses, func(s nodeStatus) bool { return s.refused })
}

// errNoUsableNode explains why none of the nodes can be used, listing each cause once. A refusal takes
// precedence over nodes that are unreachable, because it remains when they return.
func errNoUsableNode(statuses []nodeStatus) error {
	refused := onlyRefusals(statuses)
	var causes []string
	addrs := make(map[string][]string)
	for _, s := range statuses {
		if s.refused != refused {
			continue
		}
		if addrs[s.Error] == nil {
			causes = append(causes, s.Error)
		}
		addrs[s.Error] = append(addrs[s.Error], s.Address)
	}
	for i, cause := range causes {
		causes[i] = strings.Join(addrs[cause], ", ") + ": " + cause
	}
	if refused {
		return failf(ExitRefused, "%s", strings.Join(causes, "; "))
	}
	return failf(ExitUnavailable, "no node is reachable at --admin-endpoints: %s", strings.Join(causes, "; "))
}

package operatorcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/rollout"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/table"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/warnings"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/duration"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
)

// freshMembersAfter is longer than viewTTL in package admin, for which a node caches /v1/members.
const freshMembersAfter = 600 * time.Millisecond

func newStatus(env *cli.Env) *cobra.Command {
	var timeout = 2 * time.Second
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the status of each node",
		Long: `Fetch the status from each node's admin port and print one row per node,
including unreachable ones. Without --admin-endpoints, list the members of the
cluster that has a node on this machine. The exit code is 69 if there is no
leader or a recovery has made a second cluster, and 77 if the nodes reject the
credentials, or belong to another cluster or to several.

LONGEST-LEASE is the longest lease or delayed release granted so far, 255 s at
least. HTTP is the address of the node's HTTP API for locks, if it has one.

Warnings name the nodes whose data files are missing or outdated, those at a limit
on connections, the running peers that a node cannot dial, the files that a node
has failed to reload, the settings that differ between nodes, the certificates
that are due for renewal, and the disks that are nearly full. While grants are
paused, they also show the time left. A note names a follower that has no
sessions while another has many.`,
		Args: cli.ExactArgs(),
	}
	o, shared := connect.AdminFlags(env, cmd)
	voters := 0
	expect := env.Declare(cmd, settings.New())
	local := env.Flags(cmd)
	expect.Int(&voters, "expect-voters", "Exit with 69 unless the cluster has exactly this many voters and all are healthy; 0 = no check")
	var accessFile string
	expect.String(&accessFile, "expect-access", "file",
		"Exit with 69 unless every listed node enforces the rules in this access file and has rejected no reload")
	local.Duration(&timeout, "timeout", "Maximum time to wait for each node's response")
	local.Duration(&o.Timeout, "wait", "Maximum time to retry until a node has a leader and the expectations are met")
	out := cli.OutputFlag(env, cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		rules, err := loadExpectedRules(accessFile)
		if err != nil {
			return err
		}
		var statuses []adminclient.NodeStatus
		check := func() error {
			if shared.Assumed("admin-endpoints") {
				statuses = o.MemberStatuses(cmd.Context(), connect.DevAddrs(connect.DevBasePort, connect.PeerPort), timeout)
			} else {
				statuses = o.Statuses(cmd.Context(), timeout)
			}
			o.AddQuorum(cmd.Context(), statuses, timeout)
			o.AddSettings(cmd.Context(), statuses, timeout)
			err := cmp.Or(checkNoSecondCluster(statuses), adminclient.CheckOneCluster(statuses),
				adminclient.CheckHasLeader(statuses), checkAccess(statuses, rules))
			if err != nil || voters == 0 {
				return err
			}
			return checkVoters(cmd.Context(), o, statuses, voters)
		}
		verdict := o.Retry(cmd.Context(), func() error {
			freshAt := time.Now().Add(freshMembersAfter)
			err := check()
			mayBeOutdated := voters > 0 && !allVotersReady(statuses) && time.Now().Before(freshAt)
			if err != nil || !mayBeOutdated {
				return err
			}

			// A voter that stopped a moment ago is still healthy in the cached list of members. But its admin port
			// may also just be blocked or not listed, so a check with a fresh list decides.
			cli.Sleep(cmd.Context(), time.Until(freshAt))
			return check()
		})
		return cmp.Or(printReport(out, statuses, statusReport), verdict)
	}
	return cmd
}

// allVotersReady reports whether every voter has itself responded that it is ready.
func allVotersReady(statuses []adminclient.NodeStatus) bool {
	ready := map[string]bool{}
	var members []adminapi.Member
	for _, st := range statuses {
		if st.Responded() {
			ready[st.Incarnation] = st.Ready
			members = append(members, st.Members...)
		}
	}
	return !slices.ContainsFunc(members, func(m adminapi.Member) bool { return m.Voter && !ready[m.Incarnation] })
}

func statusReport(statuses []adminclient.NodeStatus) (lines, notes []string) {
	t := table.New("ADMIN", "NODE", "ROLE", "LEADER", "TERM", "APPLIED", "GRANTS", "WAITERS", "SESSIONS", "LONGEST-LEASE", "HTTP")
	for _, st := range statuses {
		if st.Status == nil {
			node := "-"
			role := "unreachable"
			if st.Refused {
				role = "refused"
			} else if st.Member != nil {
				node = st.Member.Node
				role = cmp.Or(st.Member.Role, role)
			}
			t.Add(st.Address, node, role)
			continue
		}
		var grants any = st.Grants
		longest := duration.Format(st.LongestLease())
		if st.Replaying {
			grants = "unknown"
			longest = "unknown"
		}
		t.Add(st.Address, st.Node, st.Role, st.Leader.Node, st.Term, st.AppliedIndex, grants, st.Waiters, st.Sessions,
			longest, st.HTTPAddr)
	}
	for _, st := range statuses {
		if st.Error != "" && !(st.Refused && adminclient.OnlyRefusals(statuses)) { // the command's error lists those
			notes = append(notes, fmt.Sprintf("%s: %s", st.Address, st.Error))
		}
		if st.Status != nil && st.NotReady != "" && st.Role != adminapi.RoleSuperseded { // whose reason is a problem too
			notes = append(notes, fmt.Sprintf("%s is not ready: %s", escape.Text(st.Node), escape.Text(st.NotReady)))
		}
	}
	for _, w := range warnings.Of(statuses) {
		notes = append(notes, w.String())
	}
	return t.Lines(0), notes
}

// checkNoSecondCluster fails while two clusters claim the same nodes. That counts as an outage, so that --wait retries.
func checkNoSecondCluster(statuses []adminclient.NodeStatus) error {
	for _, st := range statuses {
		if st.Responded() && problem.Has(st.Problems, problem.SecondCluster) {
			return adminclient.Errorf(adminclient.ErrUnavailable, `two clusters claim the same nodes: see "Two clusters" in the manual`)
		}
	}
	return nil
}

// checkVoters is the check of "status --expect-voters". Its failure counts as an outage, so that --wait retries.
func checkVoters(ctx context.Context, o *adminclient.Client, statuses []adminclient.NodeStatus, want int) error {
	m, err := o.Members(ctx)
	if err != nil {
		return err
	}
	if err := rollout.CheckVoters(m.Members, want); err != nil {
		return adminclient.Errorf(adminclient.ErrUnavailable, "%v", err)
	}
	if problem := adminclient.QuorumProblem(statuses); problem != "" {
		return adminclient.Errorf(adminclient.ErrUnavailable, "%s", problem)
	}

	// The rows are older than the list, and a node learns that it votes later than the leader does.
	for _, st := range statuses {
		isVoter := func(member adminapi.MemberState) bool { return member.Voter && member.Node == st.Node }
		if st.Responded() && !st.Ready && slices.ContainsFunc(m.Members, isVoter) {
			return adminclient.Errorf(adminclient.ErrUnavailable, "the voter %s is not ready", escape.Text(st.Node))
		}
	}
	return nil
}

// loadExpectedRules reads the file of "status --expect-access". It returns nil without one.
func loadExpectedRules(path string) (*secure.Access, error) {
	if path == "" {
		return nil, nil
	}
	rules, err := new(secure.Reloader).Access(path)
	if err != nil {
		return nil, exit.Configf("--expect-access: %v", err)
	}
	return rules, nil
}

// checkAccess is the check of "status --expect-access". Its failure counts as an outage, so that --wait retries.
func checkAccess(statuses []adminclient.NodeStatus, want *secure.Access) error {
	if want == nil {
		return nil
	}
	var problems []string
	for _, st := range statuses {
		rules := st.Settings["access-file"]
		switch {
		case !st.Responded():
			problems = append(problems, st.Address+" cannot be asked")
		case slices.ContainsFunc(st.RejectedFiles, func(r adminapi.Rejection) bool { return r.Node == st.Node }):
			problems = append(problems, st.Node+" has rejected its new files (see its log)")
		case rules == "":
			problems = append(problems, st.Node+" does not report its rules (retry)")
		case rules != "digest "+want.Digest():
			problems = append(problems, st.Node+" enforces other rules (install the current file there)")
		}
	}
	if len(problems) == 0 {
		return nil
	}
	text := escape.Text(strings.Join(problems, ", "))
	return adminclient.Errorf(adminclient.ErrUnavailable, "--expect-access is not met: %s", text)
}

package operatorcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/table"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

func newMember(env *cli.Env) *cobra.Command {
	return parent("member", "List and change the cluster's members", `List and change the cluster's members.

Start a new node with --peers listing the existing members and itself. It then
waits as a pending joiner until "member add" adds it as a non-voter, and is
promoted to voter automatically once it has caught up. A node that lost its disk
rejoins automatically at its old address; at a new address it needs "member
replace".`,
		newMemberList(env), newMemberAdd(env), newMemberPromote(env), newMemberRemove(env), newMemberReplace(env))
}

func newMemberList(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the members and the nodes waiting to join",
		Args:  cli.ExactArgs(),
	}
	return report(env, cmd, (*adminclient.Client).Members, memberReport)
}

func memberTable(m adminapi.Members) *table.Table {
	t := table.New("NODE", "ROLE", "VOTER", "LAG", "PEER", "ADMIN", "VERSION")
	for _, s := range m.Members {
		votes := "no"
		if s.Voter {
			votes = "yes"
		}
		if s.Problem != "" {
			t.Add(s.Node, "unreachable", votes, "", s.PeerAddr)
		} else {
			t.Add(s.Node, s.Role, votes, s.Lag, s.PeerAddr, s.AdminAddr, s.Version)
		}
	}
	for _, s := range m.Asking {
		t.Add(s.Node, "pending", "no", "", s.PeerAddr)
	}
	return t
}

func memberReport(m adminapi.Members) (lines, notes []string) {
	lines = memberTable(m).Lines(0)
	if m.Node != m.Leader {
		lines = append(lines, fmt.Sprintf("reported by %s; %s", m.Node, onlyLeader(m.Leader, "pending joiners")))
	}
	for _, s := range m.Members {
		if s.Problem != "" {
			notes = append(notes, s.Node+": "+escape.Text(s.Problem))
		}
	}
	return lines, notes
}

// onlyLeader explains that a follower cannot report what, and where to get it.
func onlyLeader(leader, what string) string {
	if leader == "" {
		return what + " are unknown because there is no leader"
	}
	return fmt.Sprintf("%s are known only to the leader, %s: add it to --admin-endpoints or run this command on its host", what, leader)
}

// joining is a way to add a node.
type joining struct {
	send      func(o *adminclient.Client, ctx context.Context, node, peerAddr string) (adminapi.Changed, error)
	verb      string
	result    string // a format for the node's name
	unchanged string // replaces result, if set and if the node was a voter with this data directory before
}

// memberJoin completes a command that adds NODE [PEER-ADDRESS] through the admin API and waits until
// the node has caught up.
func memberJoin(env *cli.Env, cmd *cobra.Command, how joining) *cobra.Command {
	wait := 10 * time.Minute
	env.Flags(cmd).Duration(&wait, "wait", "Maximum time to wait for the node to catch up and become a voter; 0s does not wait")
	return change(env, cmd, func(ctx context.Context, o *adminclient.Client, args []string) (done adminapi.Changed, err error) {
		addr := ""
		if len(args) > 1 && args[1] != "" {
			if addr, err = tcp.NormalizeEndpoint(args[1], tcp.DefaultPeerPort); err != nil {
				return done, exit.Errorf(exit.Refused, "peer address: %v", err)
			}
		}
		return how.addAndWait(ctx, env, o, args[0], addr, wait)
	})
}

func newMemberAdd(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add NODE [PEER-ADDRESS]",
		Short: "Add a running node to the cluster",
		Long: `Add a running node to the cluster and show its progress. It is a non-voter until
it has caught up. PEER-ADDRESS is not needed if the node was started with this
cluster in its --peers, because it has then already requested to join. A node
that was removed needs this command, with or without its data. The default peer
port is 7421.

Grow the cluster two nodes at a time: two members tolerate no failure, like one,
and four tolerate one failure, like three.`,
		Example: "  holdfast member add n4\n  holdfast member add n4 10.0.0.4:7421",
		Args:    cli.RangeArgs(1, "NODE", "PEER-ADDRESS"),
	}
	return memberJoin(env, cmd, joining{
		send:   (*adminclient.Client).AddMember,
		verb:   "added",
		result: "added %s as a voting member",
	})
}

func newMemberReplace(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "replace NODE [PEER-ADDRESS]",
		Short: "Replace a member that lost its disk",
		Long: `Replace a member that lost its disk with a node of the same name that has an
empty data directory. Start the new node first.

At the member's old address, replacement is automatic. At a new address the
cluster cannot verify that the old node is gone, and this command confirms that
it is. The old identity can never vote again, even if it comes back.`,
		Args: cli.RangeArgs(1, "NODE", "PEER-ADDRESS"),
	}
	return memberJoin(env, cmd, joining{
		send:      (*adminclient.Client).ReplaceMember,
		verb:      "replaced",
		result:    "replaced %s; the new node is a voting member",
		unchanged: "%s is already a voting member with the data that it has now; nothing was changed",
	})
}

func newMemberPromote(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "promote NODE",
		Short: "Promote a caught-up non-voter to voter",
		Long: `Promote a non-voter that has caught up. Running nodes request promotion
automatically; use this command for one whose request cannot reach the leader.`,
		Args: cli.ExactArgs("NODE"),
	}
	return memberChange(env, cmd, (*adminclient.Client).PromoteMember)
}

func newMemberRemove(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a member from the cluster",
		Long: `Remove a member, whether or not it is running. The request is refused if the
remaining reachable members would not form a quorum. If the member is the
leader, it transfers leadership first.

A removed node stays out until "member add" adds it again, even if it returns
with an empty data directory. A node that has only lost its disk need not be
removed: see "member replace".`,
		Args: cli.ExactArgs("NODE"),
	}
	return memberChange(env, cmd, (*adminclient.Client).RemoveMember)
}

// memberChange completes a command that makes one change to the named member. It rejects a name that is not a
// member, which is most likely a typo.
func memberChange(env *cli.Env, cmd *cobra.Command, send func(*adminclient.Client, context.Context, string) (adminapi.Changed, error)) *cobra.Command {
	return change(env, cmd, func(ctx context.Context, o *adminclient.Client, args []string) (done adminapi.Changed, err error) {
		m, err := o.LeaderMembers(ctx)
		if err != nil {
			return done, err
		}
		var names []string
		for _, s := range m.Members {
			if s.Node == args[0] {
				return send(o, ctx, s.Node)
			}
			names = append(names, s.Node)
		}
		return done, exit.Errorf(exit.Refused, "unknown member %s; the members are %s (cluster %s)", args[0], strings.Join(names, ", "), o.Cluster())
	})
}

// addAndWait sends a change that adds a node, then reports the node's progress until it is a voter.
func (j joining) addAndWait(ctx context.Context, env *cli.Env, o *adminclient.Client, node, addr string, wait time.Duration) (adminapi.Changed, error) {
	var before adminapi.Members
	if j.unchanged != "" {
		before, _ = o.Members(ctx) // the change reports any failure
	}
	done, err := j.send(o, ctx, node, addr)
	if err != nil || wait == 0 {
		return done, err
	}
	end := time.Now().Add(wait)
	printed := ""
	for {
		text := "waiting for a leader"
		if m, err := o.Members(ctx); errors.Is(err, adminclient.ErrRefused) {
			return done, exit.Errorf(exit.Refused, "%s %s (cluster %s), but cannot follow its progress: %v", j.verb, node, done.Cluster, err)
		} else if err == nil {
			i := slices.IndexFunc(m.Members, func(s adminapi.MemberState) bool { return s.Node == node })
			switch {
			case i < 0: // the leader failed before the change was committed
				if _, err := j.send(o, ctx, node, addr); err != nil {
					return done, err
				}
				text = "not a member yet; repeated the request"
			case knowsThatItVotes(m.Members[i]):
				done.Done = j.describe(before, m.Members[i].Member)
				return done, nil
			default:
				text = progress(m, m.Members[i])
			}
		}
		if text != printed {
			printed = text
			env.Warnf("%s: %s", node, text)
		}
		if time.Now().After(end) {
			return done, exit.Errorf(exit.Timeout, "%s %s (cluster %s), but it is still a non-voter after %v; it is promoted once it has caught up; see holdfast member list", j.verb, node, done.Cluster, wait)
		}
		if !cli.Sleep(ctx, adminclient.RetryInterval) {
			return done, ctx.Err()
		}
	}
}

// knowsThatItVotes reports whether a member has learned of its promotion. The leader lists it as a voter earlier.
// A candidate counts too, so that an election does not prolong the wait.
func knowsThatItVotes(s adminapi.MemberState) bool {
	switch s.Role {
	case adminapi.RoleForming, adminapi.RoleRemoved, adminapi.RoleNonvoter:
		return false
	}
	return s.Voter && s.Problem == ""
}

// describe says what the change has done to a member that is now a voter.
func (j joining) describe(before adminapi.Members, voter adminapi.Member) string {
	wasVoter := slices.ContainsFunc(before.Members, func(s adminapi.MemberState) bool { return s.Member == voter })
	if wasVoter {
		return fmt.Sprintf(j.unchanged, voter.Node)
	}
	return fmt.Sprintf(j.result, voter.Node)
}

// progress describes how far a new member has caught up.
func progress(m adminapi.Members, s adminapi.MemberState) string {
	if s.Problem != "" {
		return escape.Text(s.Problem)
	}
	if s.Lag == 0 || m.CommitIndex == 0 {
		return "caught up, waiting for promotion to voter"
	}
	entries := "entries"
	if s.Lag == 1 {
		entries = "entry"
	}
	return fmt.Sprintf("%d%% of the log applied, %d %s behind", s.AppliedIndex*100/m.CommitIndex, s.Lag, entries)
}

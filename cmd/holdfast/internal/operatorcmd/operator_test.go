package operatorcmd

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// operator runs the operator commands against a cluster in virtual time, where leadership moves only when a
// command moves it. Commands that catch signals cannot run there.
type operator struct {
	t      *testing.T
	c      *virtual.Cluster
	admins []string
}

// operate runs a test on three nodes that advertise an unreachable admin address, like nodes whose admin port
// listens on loopback.
func operate(t *testing.T, test func(all operator, c *virtual.Cluster)) {
	t.Parallel()
	tune := func(cfg *node.Config) {
		cfg.Cluster.AdvertiseAdminAddr, cfg.Cluster.Version = virtual.ClientHost+":1", "v9"
	}
	virtual.Run(t, virtual.Config{Tune: tune}, func(t *testing.T, c *virtual.Cluster) {
		test(operator{t, c, []string{c.Nodes[0].Admin, c.Nodes[1].Admin, c.Nodes[2].Admin}}, c)
	})
}

// at returns an operator that reaches only one node.
func (o operator) at(n *virtual.Node) operator { return operator{o.t, o.c, []string{n.Admin}} }

// exits runs a command line, checks its exit code and that its output matches each pattern, and returns its stdout.
func (o operator) exits(code int, line string, patterns ...string) string {
	o.t.Helper()
	var stdout, stderr bytes.Buffer
	env := cli.New([]string{"HOLDFAST_ADMIN_ENDPOINTS=" + strings.Join(o.admins, ",")}, nil, &stdout, &stderr)
	env.DialAdmin = o.c.Net.Host(virtual.ClientHost).Dial
	got := cli.Execute(o.t.Context(), env, cli.Assemble(env, new(cobra.Command), Commands(env)...), strings.Fields(line)).Code
	output := stdout.String() + stderr.String()
	if got != code {
		o.t.Fatalf("%s: exit code %d, want %d:\n%s", line, got, code, output)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)" + pattern).MatchString(output) {
			o.t.Errorf("%s: no match for %s:\n%s", line, pattern, output)
		}
	}
	return stdout.String()
}

func TestLeaderTransferCommand(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		for _, o := range []operator{all, all.at(c.Nodes[0])} { // a follower forwards the change
			for _, n := range c.Nodes[1:] {
				o.exits(0, "leader transfer "+n.ID, `^transferred leadership to `+n.ID+` \(cluster test\)$`)
				if leader := c.WaitReady(); leader != n {
					all.t.Errorf("%s leads, want %s", leader.ID, n.ID)
				}
			}
		}
		all.exits(0, "leader transfer n3 -o json", `"done": "transferred leadership to n3"`)
		all.exits(exit.Usage, "leader transfer --each n1", "leave out either")
		all.exits(exit.Refused, "leader transfer n9", "n9 is not a member; the members are n1")
	})
}

func TestReadCommands(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		c.Transfer(c.Nodes[2])
		follower := all.at(c.Nodes[0])
		all.exits(0, "status", `n1 +follower +n3 .*\n.*n2 +follower +n3 .*\n.*n3 +leader`)
		all.exits(0, "status -o json", `"role": "leader"`)
		follower.exits(0, "status", `n1 +follower +n3 `) // a follower of a leader counts as healthy
		for _, o := range []operator{all, follower} {
			members := o.exits(0, "member list", `^NODE +ROLE +VOTER +LAG.*\nn1 .* v9\nn2 .*\nn3 +leader`)
			if strings.Contains(members, "known only to the leader") {
				all.t.Errorf("the list is not the leader's:\n%s", members)
			}
			o.exits(0, "member list -o json", `"voter": true`)
			o.exits(0, "top", `n3 is the leader. All 3 voters are reachable`, `waiting .* reported by n3`, `NODE +ROLE`)
		}
	})
}

func TestMemberCommands(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		n3 := c.Nodes[2]
		c.Transfer(n3)
		all.exits(exit.Refused, "member remove n9", "unknown member n9; the members are n1, n2, n3")
		all.exits(exit.Refused, "member add n4", "node n4 has not asked to join")
		all.exits(exit.Refused, "member replace n1", "nothing to replace")
		all.exits(0, "member replace n1 "+c.Nodes[0].Peer, "nothing was changed")
		all.exits(0, "member replace --wait 0s n1 "+c.Nodes[0].Peer, "nothing was changed")
		all.exits(0, "member remove n3", `^removed member n3 \(cluster test\)$`)
		virtual.Eventually(all.t, func() error {
			if list := all.exits(0, "member list"); !regexp.MustCompile(`n3 +pending`).MatchString(list) {
				return errors.New(list)
			}
			return nil
		})
		all.exits(exit.Refused, "member add n3 n3.test:99999", "peer address: .*not a valid address")
		all.exits(0, "member add n3 tcp://"+n3.Peer, `^added n3 as a voting member \(cluster test\)$`)
		all.exits(0, "member promote n3")
		if c.WaitReady(); c.Voters() != "n1 n2 n3" {
			all.t.Errorf("voters: %s", c.Voters())
		}
	})
}

func TestReplaceWithoutWaitingSaysWhatChanged(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		n3 := c.Nodes[2]
		c.Transfer(c.Nodes[0])
		n3.Kill()
		n3.WipeDisk()
		n3.Peer = n3.Host + ":8421"
		n3.Config.Cluster.Peers = slices.Clone(n3.Config.Cluster.Peers)
		n3.Config.Cluster.Peers[2].Addr = n3.Peer
		n3.Start()

		replace := "member replace --wait 0s n3 " + n3.Peer
		all.exits(0, replace, "^replaced member n3")
		all.exits(0, replace, "nothing was changed")
	})
}

func TestRestoreThroughAFollower(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		t := all.t
		lock, err := c.Client().Acquire(t.Context(), "job", client.WithLease(200*time.Second))
		if err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(t.TempDir(), "locks.tar")
		err = os.WriteFile(file, []byte(all.exits(0, "snapshot save -")), 0o600)
		if err := errors.Join(err, lock.Release(t.Context())); err != nil {
			t.Fatal(err)
		}
		c.Transfer(c.Nodes[1])
		all.at(c.Nodes[0]).exits(0, "snapshot restore "+file, `^restored 1 of 1 locks.* new tokens`)
		all.exits(0, "status", ` n1 +leader `)
		all.exits(0, "locks", `^job `)
	})
}

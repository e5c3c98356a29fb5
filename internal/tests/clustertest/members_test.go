//go:build integration

package clustertest

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// operate runs an operator command, which must succeed.
func (c *Cluster) operate(args ...string) string {
	c.t.Helper()
	p := c.CLI(args...)
	if code := p.Wait(2 * Patience); code != 0 {
		c.t.Fatalf("holdfast %s: exit code %d\n%s", strings.Join(args, " "), code, p.Err)
	}
	return p.Out.String()
}

// notCaughtUp matches the refusals of a leader that has not begun a transfer, because the target is behind.
var notCaughtUp = regexp.MustCompile(`is lagging|is unreachable|did not catch up`)

// awaitTransfer waits until the leader accepts the target of a "leader transfer", which must then succeed. Only the
// leader can tell when that is: a ready follower under load falls behind at any time.
func awaitTransfer(t testing.TB, start func() *Process) (out string) {
	t.Helper()
	Eventually(t, func() error {
		p := start()
		if p.Wait(2*Patience) == 0 {
			out = p.Out.String()
			return nil
		}
		if !notCaughtUp.MatchString(p.Err.String()) {
			t.Fatalf("leader transfer: %s", p.Err)
		}
		return fmt.Errorf("leader transfer: %s", p.Err)
	})
	return out
}

// transfer moves the leadership to a node.
func (c *Cluster) transfer(to *Node) {
	c.t.Helper()
	awaitTransfer(c.t, func() *Process { return c.CLI("leader", "transfer", to.ID) })
}

// promote sets up a test that needs a node as the ready leader, whatever elections are going on. To test a
// transfer, use transfer.
func (c *Cluster) promote(node *Node) {
	c.t.Helper()
	Eventually(c.t, func() error {
		if s, err := node.Status(); err == nil && s.Role == "leader" && s.Ready {
			return nil
		}
		c.CLI("leader", "transfer", node.ID).Wait(Patience)
		return fmt.Errorf("%s does not lead", node.ID)
	})
}

// TestMemberCommands removes a member and adds it again, as an operator would.
func TestMemberCommands(t *testing.T) {
	t.Parallel()
	c := Start(t, 3)
	token, node := c.Obtain("job", 200), c.Nodes[2]
	c.operate("member", "remove", node.ID)
	c.WaitVoters("n1 n2")
	c.operate("member", "add", node.ID, node.Peer)
	c.WaitVoters("n1 n2 n3")
	c.promote(node)
	if err := freeOrHeld(c.Query("job"), token); err != nil {
		t.Error(err)
	}
}

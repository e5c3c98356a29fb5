package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// A rebuild leaves the data in a subdirectory of an empty one, to which the old settings point.
func TestNoBootstrapAboveNestedData(t *testing.T) {
	t.Parallel()
	// Any one node keeps all of them from bootstrapping. The others have lost their disks.
	for _, tc := range []struct {
		nodes  int
		nested []int
	}{{1, []int{0}}, {3, []int{0, 1, 2}}, {3, []int{0}}, {3, []int{2}}} {
		t.Run(fmt.Sprint(tc), func(t *testing.T) {
			t.Parallel()
			Run(t, Config{Nodes: tc.nodes, Stopped: true}, func(t *testing.T, c *Cluster) {
				restartIn := func(dirOf func(*Node) string) {
					for _, n := range c.Running() {
						n.Kill()
					}
					for _, n := range c.Nodes {
						n.Config.Cluster.DataDir = dirOf(n)
						n.Start()
					}
				}
				above := map[*Node]string{}
				rebuilt := map[*Node]string{}
				for _, n := range c.Nodes {
					above[n] = n.DataDir()
					rebuilt[n] = n.DataDir() + ".lost"
				}
				for _, i := range tc.nested {
					rebuilt[c.Nodes[i]] = filepath.Join(above[c.Nodes[i]], "rebuilt")
				}
				restartIn(func(n *Node) string { return rebuilt[n] })
				token := c.WaitReady().Dial().Lock("job", 250)

				restartIn(func(n *Node) string { return above[n] })
				refusesToForm(t, c)
				for _, n := range c.Nodes {
					if waiting := n.Status().Waiting; !strings.Contains(waiting, "/rebuilt, so it must not form") {
						t.Errorf("%s waits for %s", n.ID, waiting)
					}
				}

				// The first remedy keeps the locks.
				restartIn(func(n *Node) string { return rebuilt[n] })
				heldBy(t, c.WaitReady().Dial(), "job", token)

				// The second gives them up, and needs no restart.
				restartIn(func(n *Node) string { return above[n] })
				refusesToForm(t, c)
				for _, i := range tc.nested {
					n := c.Nodes[i]
					check(t, os.Rename(rebuilt[n], filepath.Join(above[n], "aside.old")))
				}
				c.WaitReady()
			})
		})
	}
}

// Nested data keeps a node only from forming a cluster.
func TestNodeAboveNestedDataJoinsAndRestarts(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		token := c.Leader().Dial().Lock("job", 250)
		for _, n := range c.Nodes {
			n.Stop()
			dir := n.DataDir()
			check(t, os.Rename(dir, dir+".old"))
			check(t, os.Mkdir(dir, 0o700))
			check(t, os.Rename(dir+".old", filepath.Join(dir, "old")))
			n.Start()
			c.WaitReady()
		}

		for _, n := range c.Nodes {
			n.Kill()
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		heldBy(t, c.WaitReady().Dial(), "job", token)
	})
}

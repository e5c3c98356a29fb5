//go:build integration

package operatorcmd

import (
	"crypto/tls"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// The steps are those of "The leader's certificate is not valid" in docs/alerts.md.
func TestRunbookForTheLeadersExpiredCertificate(t *testing.T) {
	t.Parallel()
	virtual.Run(t, virtual.Config{Stopped: true}, func(t *testing.T, c *virtual.Cluster) {
		dir := t.TempDir()
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		ca, err := secure.NewCA("test", 24*time.Hour)
		check(err)
		caPair, err := ca.Pair()
		check(err)
		caFiles, err := caPair.Save(dir, "ca")
		check(err)
		issue := func(n *virtual.Node, life time.Duration) secure.Files {
			pair, err := ca.Node(n.ID, []string{n.Host}, life)
			check(err)
			files, err := pair.Save(dir, n.ID)
			check(err)
			files.CA = caFiles.Cert
			return files
		}

		for _, n := range c.Nodes {
			n.Config.Admin.Files = &secure.Reloader{Log: n.Config.Admin.Logger}
			port, err := n.Config.Admin.Files.Port("peer", issue(n, 24*time.Hour), secure.Required, tls.VersionTLS13)
			check(err)
			n.Config.Cluster.PeerTLS = port
			n.Start()
		}
		leader := c.WaitReady()
		leader.Dial().Lock("job", 255)
		follower := operator{t: t, c: c}.at(c.Others(leader)[0])

		const life = 3 * time.Second
		issue(leader, life)
		time.Sleep(life + undialableWithin)
		follower.exits(0, "status", "cannot dial "+leader.ID+" at .*certificate has expired")

		leader.Stop()
		c.WaitReady()
		follower.exits(0, "locks", "^job ")

		issue(leader, 24*time.Hour)
		leader.Start()
		follower.exits(0, "status --wait 1m --expect-voters 3")
	})
}

package cluster

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/testutil/certtest"
)

func TestClusterOverTLS(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		p := certtest.New(t, c.nodes[0].cfg.Logger)
		for _, tn := range c.nodes {
			tn.cfg.PeerTLS = p.Port(tn.cfg.NodeID, tn.host())
		}
		c.start()
		c.grant("a")
		c.voters(c.nodes...)

		// A lost disk is replaced over TLS too.
		lost := c.nodes[2]
		lost.kill()
		lost.wipe()
		lost.start()
		c.voters(c.nodes...)
		c.grant("b")

		// Rotate the CA and all certificates while the nodes run: trust both CAs, give every node a new
		// certificate, then drop the old CA.
		caFile := filepath.Join(p.Dir, "ca.pem")
		old, err := os.ReadFile(caFile)
		if err != nil {
			t.Fatal(err)
		}
		next, err := secure.NewCA("next", time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		pair := p.Must(next.Pair())
		rotate := func(what string, text []byte) {
			t.Helper()
			p.Save("ca", secure.Pair{Cert: text, Key: pair.Key})
			p.Reloader.Look()
			c.grant(what)
		}
		rotate("both", append(old, pair.Cert...))
		p.CA = next
		for _, tn := range c.nodes {
			p.Save(tn.cfg.NodeID, p.Must(next.Node(tn.cfg.NodeID, []string{tn.host()}, time.Hour)))
		}
		p.Reloader.Look()
		rotate("new", pair.Cert)
		c.voters(c.nodes...)
		if p.Reloader.Stale() != 0 {
			t.Error("some files are not in use")
		}
	})
}

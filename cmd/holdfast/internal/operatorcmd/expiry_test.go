package operatorcmd

import (
	"crypto/tls"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/certcmd"
	"github.com/holdfast-lock/holdfast/internal/monitor/drift"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// n1 reports certificates that only other nodes have seen, until they are renewed.
func TestExpiryIsAnnouncedByEveryNode(t *testing.T) {
	t.Parallel()
	const year = 365 * 24 * time.Hour
	dir := t.TempDir()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Error(err)
		}
	}
	issue := func(name string, life time.Duration) secure.Files {
		_, err := certcmd.Issue(dir, certcmd.Request{Peers: []string{name + "=localhost"}, Life: life})
		check(err)
		return certcmd.Files(dir, name)
	}
	tune := func(cfg *node.Config) {
		cfg.Admin.Files = &secure.Reloader{Log: cfg.Admin.Logger}
		port, err := cfg.Admin.Files.Port("client", issue(cfg.Cluster.NodeID, year), secure.Required, tls.VersionTLS13)
		check(err)
		cfg.FrontEnd.TLS = port
		cfg.FrontEnd.FirstFrameTimeout = time.Hour // the connections send nothing
	}
	virtual.Run(t, virtual.Config{Tune: tune}, func(t *testing.T, c *virtual.Cluster) {
		n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
		connect := func(n *virtual.Node, files secure.Files) net.Conn {
			config, err := secure.Caller(files)
			check(err)
			config.ServerName = "localhost"
			raw, err := c.Net.Host(virtual.ClientHost).Dial(t.Context(), "tcp", n.Client)
			check(err)
			check(tls.Client(raw, config).Handshake())
			time.Sleep(drift.Interval + 2*time.Second)
			return raw
		}
		shows := func(n *virtual.Node, path, text string, want bool) {
			t.Helper()
			if _, body := n.Get(path); strings.Contains(body, text) != want {
				t.Errorf("%s of %s has %q: %t\n%s", path, n.ID, text, !want, body)
			}
		}
		shows(n1, "/v1/status", "certificates_due", false)

		check(connect(n3, issue("n3", 5*time.Minute)).Close()) // as a command on that node does
		old := issue("billing", 5*time.Minute)
		program := connect(n2, old)
		defer connect(n3, old).Close()
		operator{t: t, c: c}.at(n1).exits(0, "status", `warning: the certificate of node n3 expires at .*\n.*client billing expires`)
		shows(n1, "/", "The certificate of node n3 expires", true)
		shows(n1, "/", "<h2>A certificate expires soon", true)
		shows(n1, "/v1/overview", `"warn"`, true)
		shows(n1, "/metrics", `holdfast_certificate_renewal_due{kind="client",name="billing"} 1`, true)
		shows(n1, "/metrics", `holdfast_certificate_renewal_due{kind="node",name="n1"} 0`, true)
		shows(n3, "/metrics", `holdfast_certificate_renewal_due{kind="node",name="n3"} 1`, true)

		issue("n3", year)
		check(connect(n1, issue("billing", year)).Close())
		for _, n := range c.Nodes {
			shows(n, "/", "that is still connected with it", true)
			shows(n, "/metrics", `holdfast_certificate_renewal_due{kind="client",name="billing"} 1`, true)
		}

		// One connection is closed, and the other ends with its node.
		check(program.Close())
		n3.Kill()
		time.Sleep(3 * drift.Interval)
		for _, n := range c.Nodes[:2] {
			shows(n, "/v1/status", "certificates_due", false)
		}
	})
}

package operatorcmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/monitor/drift"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// accessFiles gives each node an access file in dir, which allow replaces.
func accessFiles(t *testing.T, dir string) (tune func(*node.Config), allow func(id, clients string)) {
	allow = func(id, clients string) {
		if err := os.WriteFile(filepath.Join(dir, id), []byte("clients: {"+clients+"}\n"), 0o600); err != nil {
			t.Error(err)
		}
	}
	tune = func(cfg *node.Config) {
		allow(cfg.Cluster.NodeID, "a")
		cfg.Admin.Files = &secure.Reloader{Log: cfg.Admin.Logger}
		var err error
		if cfg.FrontEnd.Access, err = cfg.Admin.Files.Access(filepath.Join(dir, cfg.Cluster.NodeID)); err != nil {
			t.Error(err)
		}
	}
	return tune, allow
}

func TestRejectedReloadIsReported(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	tune, allow := accessFiles(t, dir)
	virtual.Run(t, virtual.Config{Tune: tune}, func(t *testing.T, c *virtual.Cluster) {
		n1 := c.Nodes[0]
		o := operator{t: t, c: c}.at(n1)
		allowAll := func(clients, heading string) {
			t.Helper()
			for _, n := range c.Nodes {
				allow(n.ID, clients)
			}
			time.Sleep(2 * drift.Interval)
			_, page := n1.Get("/")
			if !strings.Contains(page, heading+"</h2>") || strings.Contains(page, "misplaced") {
				t.Fatalf("the page lacks %q, or quotes the file:\n%s", heading, page)
			}
		}
		expect := "status --expect-access " + filepath.Join(dir, "wanted")
		o.exits(78, expect, "no such file")
		allow("wanted", "b")
		o.exits(69, expect, "n1 enforces other rules")

		allowAll("b: {misplaced}", "has not taken effect")
		o.exits(0, "status", "warning: the new client access rules were rejected by n1, n2, n3,")
		o.exits(69, expect, "n1 has rejected")

		allowAll("b", "is the leader")
		o.exits(0, expect)
		c.Nodes[2].Kill()
		o.exits(69, expect+" --wait 10s --admin-endpoints "+n1.Admin+","+c.Nodes[2].Admin, "cannot be asked")
	})
}

func TestLastingDifferencesAreReported(t *testing.T) {
	t.Parallel()
	tune, allow := accessFiles(t, t.TempDir())
	virtual.Run(t, virtual.Config{Tune: tune}, func(t *testing.T, c *virtual.Cluster) {
		n1, n3 := c.Nodes[0], c.Nodes[2]
		o := operator{t: t, c: c}.at(n1)
		after := func(rounds time.Duration, differing string) {
			t.Helper()
			time.Sleep(rounds * drift.Interval)
			if _, metrics := n1.Get("/metrics"); !strings.Contains(metrics, "\nholdfast_settings_differing "+differing+"\n") {
				t.Fatalf("holdfast_settings_differing is not %s", differing)
			}
			if _, page := n1.Get("/"); strings.Contains(page, "differs between nodes") != (differing != "0") {
				t.Fatalf("the page is wrong for %s differences:\n%s", differing, page)
			}
		}
		allow("n1", "a, b")
		allow("n2", "b, a")
		after(drift.Rounds-1, "0")
		after(2, "1")
		o.exits(0, "status", `warning: --access-file differs between nodes \(n1, n2: digest \w{12}; n3: digest \w{12}\)`)
		o.at(n3).exits(0, "status -o json", `"setting": "access-file"`)
		if n := strings.Count(n3.Log(), "settings differ"); n != 1 {
			t.Errorf("n3 logged %d warnings, want 1", n)
		}
		allow("n3", "a, b")
		after(2, "0")

		n3.Stop()
		n3.Config.FrontEnd.MaxLease, n3.Config.FrontEnd.Access = time.Hour, nil
		n3.Start()
		after(drift.Rounds+1, "2")
		o.exits(0, "top", `n3: unset`, `--max-lease differs between nodes \(n1, n2: 24h0m0s; n3: 1h0m0s\)`)
		n3.Kill()
		after(2, "2")
	})
}

//go:build integration

package clustertest

import (
	"fmt"
	"os/exec"
	"testing"
)

// curl -L gets a lock through every node.
func TestCurlFollowsRedirects(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("NOT TESTED: curl is not installed")
	}
	c := StartHTTP(t, 3)
	for _, n := range c.Nodes {
		leader := c.WaitReady()
		Eventually(t, func() error {
			if got := n.status().Leader.HTTPAddr; got != leader.HTTP {
				return fmt.Errorf("%s has its leader's HTTP API at %q, not at %s", n.ID, got, leader.HTTP)
			}
			return nil
		})
		p := StartProcess(t, nil, "curl", "-q", "-sSL", "--noproxy", "*", "-w", "%{http_code} %{url_effective}",
			"-d", `{"key":"`+n.ID+`"}`, "http://"+n.HTTP+"/v1/acquire")
		if p.Wait(Patience); !p.Out.Has("200 http://" + leader.HTTP) {
			t.Errorf("through %s: %s%s", n.ID, p.Out, p.Err)
		}
	}
}

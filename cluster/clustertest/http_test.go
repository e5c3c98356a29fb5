package clustertest

import (
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"
)

// curl starts a request to a node's HTTP API that follows redirects. Its output ends with the final status and URL.
func curl(n *Node, path, body string) *Process {
	n.t.Helper()
	return StartProcess(n.t, nil, "curl", "-q", "-sSL", "--noproxy", "*", "-w", "%{http_code} %{url_effective}", "-d", body, "http://"+n.HTTP+"/v1/"+path)
}

func curlPrints(p *Process, texts ...string) error {
	p.Wait(Patience)
	for _, text := range texts {
		if !p.Out.Has(text) {
			return fmt.Errorf("got %s%s, want %q", p.Out, p.Err, texts)
		}
	}
	return nil
}

// TestHTTPRedirects follows the leader through a graceful stop, a new address and the loss of its HTTP port.
func TestHTTPRedirects(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("NOT TESTED: curl is not installed")
	}
	c := StartHTTP(t, 3)
	first := c.WaitReady()
	for _, n := range c.Nodes {
		if err := curlPrints(curl(n, "acquire", `{"key":"`+n.ID+`"}`), "200 http://"+first.HTTP); err != nil {
			t.Error(err)
		}
		if s := n.status(); s.HTTPAddr != n.HTTP || s.Leader.HTTPAddr != first.HTTP {
			t.Errorf("%s reports HTTP at %q, and at the leader %q", n.ID, s.HTTPAddr, s.Leader.HTTPAddr)
		}
		if code, _, err := n.Get("/v1/leader"); err != nil || (code == http.StatusOK) != (n == first) {
			t.Errorf("/v1/leader of %s: %d, %v; the leader is %s", n.ID, code, err, first.ID)
		}
	}

	token := c.Obtain("held", 200)
	waiter := curl(first, "acquire", `{"key":"held","wait":"1m"}`)
	Eventually(t, func() error {
		if n := c.Query("held").Waiters; n != 1 {
			return fmt.Errorf("%d waiters", n)
		}
		return nil
	})
	first.Stop()
	second := c.WaitReady()
	second.Dial().Release("held", token)
	// A slow election leaves the old leader without an address to name.
	if err := curlPrints(waiter, "200 http://"+second.HTTP); err != nil && !waiter.Out.Has("no_leader") {
		t.Error(err)
	}

	for _, addr := range []string{strings.Replace(first.HTTP, "127.0.0.1", "localhost", 1), ""} {
		want := []string{"200 http://" + addr}
		if first.HTTP = addr; addr == "" {
			want = []string{"503", first.ID + ", has advertised no HTTP address"}
		}
		first.Start()
		c.WaitReady()
		(&nemesis{load: &load{t: t, c: c}}).promote(first)
		c.WaitReady()
		if err := curlPrints(curl(second, "acquire", `{"key":"at `+addr+`"}`), want...); err != nil {
			t.Error(err)
		}
		first.Stop()
	}
}

//go:build integration

package clustertest

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/wire"
)

// A waiter follows redirects, which carry the time already waited, to a leader of this version and of the last release.
func TestHTTPWaiterIsRedirectedToARelease(t *testing.T) {
	t.Parallel()
	r := lastRelease(t)
	c := newCluster(t, &Cluster{HTTP: true}, 3)
	first, second, old := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	old.Program = r.binary(t)
	c.Start()
	if c.WaitReady() != first {
		c.transfer(first)
	}
	c.WaitReady()
	token := c.Obtain("job", 255)

	carried := map[string]bool{} // by the redirect's target
	caller := http.Client{Timeout: 3 * Patience, CheckRedirect: func(next *http.Request, _ []*http.Request) error {
		carried[next.URL.Host] = next.URL.Query().Has("waited_ms")
		return nil
	}}
	result := make(chan string, 1)
	go func() {
		resp, err := caller.Post("http://"+first.HTTP+"/v1/acquire", "application/json", strings.NewReader(`{"key":"job","wait":"1h"}`))
		if err != nil {
			result <- err.Error()
			return
		}
		defer resp.Body.Close()
		result <- resp.Status
	}()
	for _, next := range []*Node{second, old, nil} {
		Eventually(t, func() error {
			if n := c.Query("job").Waiters; n != 1 {
				return fmt.Errorf("%d waiters", n)
			}
			return nil
		})
		if next != nil {
			c.transfer(next)
		}
	}
	c.Ask(wire.Request{Op: wire.OpRelease, Token: token, Text: []byte("job")})
	if got := <-result; got != "200 OK" || !carried[second.HTTP] || !carried[old.HTTP] {
		t.Errorf("the waiter got %s after the redirects %v", got, carried)
	}
}

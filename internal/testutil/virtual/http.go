package virtual

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

// HTTPClient returns a client for the admin API and the HTTP API. It follows redirects.
func (c *Cluster) HTTPClient() *http.Client {
	transport := &http.Transport{DialContext: c.Net.Host(ClientHost).Dial, DisableKeepAlives: true}
	if c.pki != nil {
		transport.TLSClientConfig = c.pki.caller
	}
	return &http.Client{Transport: transport, Timeout: Patience}
}

// URL returns the URL of a path at a node's Admin or HTTP address.
func (c *Cluster) URL(addr, path string) string {
	if c.pki != nil {
		return "https://" + addr + path
	}
	return "http://" + addr + path
}

// Get fetches a path from the node's admin port.
func (n *Node) Get(path string) (code int, body string) {
	n.c.t.Helper()
	code, body, err := ReadResponse(n.c.HTTPClient().Get(n.c.URL(n.Admin, path)))
	check(n.c.t, err)
	return code, body
}

// GetJSON decodes the response of the node's admin port to a request that must succeed.
func (n *Node) GetJSON(path string, into any) {
	n.c.t.Helper()
	code, body := n.Get(path)
	if code != http.StatusOK {
		n.c.t.Fatalf("%s of %s: %d %s", path, n.ID, code, body)
	}
	check(n.c.t, json.Unmarshal([]byte(body), into))
}

// Locks lists the locks that the node has applied. query is empty or of the form "?limit=10".
func (n *Node) Locks(query string) (l adminapi.LockList) {
	n.c.t.Helper()
	n.GetJSON("/v1/locks"+query, &l)
	return l
}

// Digest fetches the digest of the node's state.
func (n *Node) Digest() (d adminapi.Digest) {
	n.c.t.Helper()
	n.GetJSON("/v1/digest", &d)
	return d
}

// Change sends an operator's request, such as /v1/members/remove, to the node's admin port. It may be called
// from any goroutine.
func (n *Node) Change(path string, change adminapi.Change) error {
	request, _ := json.Marshal(change) // it has only strings
	code, body, err := ReadResponse(n.c.HTTPClient().Post(n.c.URL(n.Admin, path), "application/json", bytes.NewReader(request)))
	if err == nil && code != http.StatusOK {
		err = fmt.Errorf("%s at %s: %d %s", path, n.ID, code, body)
	}
	return err
}

// Transfer makes a node the leader, as an operator would, and waits until the cluster is ready.
func (c *Cluster) Transfer(to *Node) {
	c.t.Helper()
	check(c.t, c.WaitLeader().Change("/v1/leader/transfer", adminapi.Change{Node: to.ID}))
	if leader := c.WaitReady(); leader != to {
		c.t.Fatalf("%s leads after the transfer to %s", leader.ID, to.ID)
	}
}

// PauseGrants replaces the cluster's pause, as "holdfast pause" does.
func (c *Cluster) PauseGrants(d time.Duration) {
	c.t.Helper()
	check(c.t, c.WaitLeader().Change("/v1/pause", adminapi.Change{PauseMS: new(d.Milliseconds())}))
}

// ReadResponse returns the status and the body of a response, or the error of its request.
func ReadResponse(resp *http.Response, err error) (code int, body string, _ error) {
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(raw), err
}

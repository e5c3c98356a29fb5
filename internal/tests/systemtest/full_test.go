package systemtest

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// At each limit, the Go client, the HTTP API and the warning name it, and all three recover when there is room.
func TestFullNodeNamesItsLimit(t *testing.T) {
	t.Parallel()
	limits := []struct {
		name, want string
		tune       func(*node.Config)
	}{
		{"total", "limit of 3 connections (--max-sessions): raise", func(c *node.Config) { c.FrontEnd.MaxSessions = 3 }},
		{"address", "(--max-sessions-per-address): raise", func(c *node.Config) { c.FrontEnd.MaxSessionsPerAddress = 3 }},
		{"files", "open-file limit of 1024): restart the node with a higher", func(c *node.Config) {
			c.FrontEnd.MaxSessions = 3
			c.FrontEnd.OpenFileLimit = 1024
		}},
	}
	for _, limit := range limits {
		for _, secure := range []bool{false, true} {
			if testing.Short() && secure && limit.name != "total" {
				continue
			}
			t.Run(fmt.Sprintf("%s/tls=%v", limit.name, secure), func(t *testing.T) {
				tune := func(c *node.Config) {
					limit.tune(c)
					c.Cluster.LeaderHandover = false // or the stranded client would get a leader that has room
				}
				Run(t, Config{TLS: secure, Tune: tune}, func(t *testing.T, c *Cluster) { testFullNode(t, c, limit.want) })
			})
		}
	}
}

func testFullNode(t *testing.T, c *Cluster, want string) {
	leader := c.Leader()
	warning := func() string { return leader.Parts().FrontEnd.Stats().SessionLimitWarning }
	var conns []*clustertest.Conn
	for range 3 {
		if text := warning(); text != "" {
			t.Errorf("with %d sessions: %s", len(conns), text)
		}
		conn, _ := leader.Dial2()
		conns = append(conns, conn)
	}

	_, err := client.Open(t.Context(), c.Endpoints(), c.Options()...)
	if !errors.Is(err, client.ErrUnavailable) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "no leader") {
		t.Errorf("the client reports %v", err)
	}
	resp, err := c.HTTPClient().Post(c.URL(leader.HTTP, "/v1/acquire"), "application/json", strings.NewReader(`{"key":"k"}`))
	check(t, err)
	body, err := io.ReadAll(resp.Body)
	check(t, errors.Join(err, resp.Body.Close()))
	if resp.StatusCode != http.StatusTooManyRequests || resp.Header.Get("Retry-After") == "" || !strings.Contains(string(body), want) {
		t.Errorf("HTTP %d: %s", resp.StatusCode, body)
	}

	// A client that has been refused keeps trying.
	time.AfterFunc(2*time.Second, func() {
		for _, conn := range conns {
			conn.Close()
		}
	})
	_, err = c.Client().Acquire(t.Context(), "k", client.WithWait(0))
	check(t, err)
	if c.Leader() != leader {
		t.Fatal("the leader has changed")
	}

	time.Sleep(50 * time.Second)
	if text := warning(); !strings.Contains(text, "in the last minute") || !strings.Contains(text, want) {
		t.Errorf("the warning is %q", text)
	}
	time.Sleep(10 * time.Second)
	if text := warning(); text != "" {
		t.Errorf("a minute later: %s", text)
	}
}

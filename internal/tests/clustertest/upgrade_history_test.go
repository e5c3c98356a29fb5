//go:build integration

package clustertest

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/history"
)

// TestHistoryBesideRelease checks that a release applies a recorded break and opens a data directory with a history,
// and that the history has all that happened meanwhile after another upgrade.
func TestHistoryBesideRelease(t *testing.T) {
	t.Parallel()
	r := lastRelease(t)
	c := New(t, 3)
	old := r.binary(t)
	restart := func(program string, nodes ...*Node) {
		for _, n := range nodes {
			n.Stop()
			n.Program = program
			n.Start()
			c.WaitReady()
		}
	}
	first, second, released := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	released.Program = old
	c.Start()
	c.promote(first)
	breakKey := func(key string) {
		c.Obtain(key, 255)
		c.operate("break", "--now", key)
	}
	breakKey("before")
	restart(old, second)
	c.promote(first)
	breakKey("meanwhile")
	for _, n := range []*Node{second, released} {
		if c.WaitApplied(n); n.Locks("").Total > 0 {
			t.Errorf("%s has not applied the breaks", n.ID)
		}
	}
	restart("", second, released)
	for _, n := range c.Nodes {
		c.WaitApplied(n)
		var list history.List
		if err := json.Unmarshal([]byte(c.operate("history", "--node", n.ID, "--ended", "broken", "-o", "json")), &list); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, row := range list.Rows {
			got = append(got, fmt.Sprint(row.Key, " ", row.BrokenBy != "" && row.StartedAt != nil))
		}
		if list.Node != n.ID || len(list.Gaps) > 0 || strings.Join(got, ", ") != "meanwhile true, before true" {
			t.Errorf("%s has %+v", n.ID, list)
		}
	}
}

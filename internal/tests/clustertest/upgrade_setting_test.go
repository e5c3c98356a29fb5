//go:build integration

package clustertest

import (
	"regexp"
	"testing"
	"time"
)

// TestUpgradeFromNoGrantsUntil follows the upgrade note for a cluster of 0.19 that the setting no-grants-until pauses.
// The job must keep its lock, and no leader may grant another key. Delete the test with the support for nodes of 0.19.
func TestUpgradeFromNoGrantsUntil(t *testing.T) {
	t.Parallel()
	old := lastRelease(t).binary(t)
	c := New(t, 3)
	for _, n := range c.Nodes {
		n.Program = old
	}
	c.Start()
	c.WaitReady()
	token := c.Obtain("job", 255)

	restart := func(n *Node, program string, flags ...string) {
		n.Stop()
		n.Program = program
		n.Flags = flags
		n.Start()
		c.WaitReady()
	}
	expect := func(code int, pattern string, args ...string) {
		t.Helper()
		p := c.CLI(args...)
		got := p.Wait(Patience)
		output := p.Out.String() + p.Err.String()
		if got != code || !regexp.MustCompile(pattern).MatchString(output) {
			t.Fatalf("holdfast %v: exit code %d, want %d and %q:\n%s", args, got, code, pattern, output)
		}
	}

	first, last := c.Nodes[0], c.Nodes[2]
	setting := "--no-grants-until=" + time.Now().Add(time.Hour).Format(time.RFC3339)
	restart(first, old, setting)
	restart(last, old, setting)

	// An operator who has skipped the note is told what to do, and the other nodes go on.
	first.Stop()
	first.Program = ""
	refused := first.TryStart()
	code := refused.Wait(Patience)
	remedy := regexp.MustCompile(`run "holdfast pause (\w+)"`).FindStringSubmatch(refused.Err.String())
	if code != 78 || remedy == nil {
		t.Fatalf("exit code %d with a future time:\n%s", code, refused.Err)
	}

	c.promote(last)
	expect(77, "no-grants-until still pauses", "pause", "end")
	expect(0, "paused grants", "pause", remedy[1]) // the leader refuses a pause that ends before its setting
	first.Flags = nil
	first.Start()
	c.WaitReady()
	expect(0, `node n3 grants no new locks until .*--no-grants-until`, "status")

	restart(c.Nodes[1], "")
	restart(last, "")
	for _, n := range c.Nodes {
		c.promote(n)
		expect(73, "holdfast pause", "acquire", "free", "--lease", "1m", "--wait", "0s")
	}
	if got := c.Query("job").Token; got != token {
		t.Errorf("the job's key has token %d, want %d", got, token)
	}

	expect(0, "ended the pause", "pause", "end")
	c.Obtain("free", 1)
}

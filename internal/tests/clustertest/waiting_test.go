//go:build integration

package clustertest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/testutil/proxy"
	"github.com/holdfast-lock/holdfast/wire"
)

// TestQueuedJobsSurviveFaults checks that queued commands keep waiting through a fault and then all run,
// one at a time (Consul 5437).
func TestQueuedJobsSurviveFaults(t *testing.T) {
	t.Parallel()
	const jobs = 3
	kill := func(_ *Cluster, leader *Node) { leader.Kill() }
	restart := func(c *Cluster, leader *Node) {
		leader.Kill()
		c.WaitLeader()
		leader.Start()
		c.WaitReady()
	}
	for name, faults := range map[string][]func(c *Cluster, leader *Node){
		"killed leader":      {kill},
		"frozen leader":      {func(_ *Cluster, leader *Node) { leader.Pause() }},
		"cut connections":    {func(_ *Cluster, leader *Node) { leader.ClientLink().End(proxy.Reset) }},
		"repeated failovers": {restart, restart, kill},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := StartProxied(t, 3, briskTimeouts...)
			token := c.Obtain("job", 255)
			log := filepath.Join(t.TempDir(), "log")
			var cmds []*command
			for range jobs {
				script := fmt.Sprintf(`echo start >>'%[1]s'; sleep 0.1; echo end >>'%[1]s'`, log)
				cmds = append(cmds, lockCommand(t, c, "job", script, "--wait", "120s"))
			}
			for _, fault := range faults {
				awaitQueued(t, c, jobs, cmds...)
				fault(c, c.WaitLeader())
			}
			awaitQueued(t, c, jobs, cmds...)
			c.Ask(wire.Request{Op: wire.OpRelease, Token: token, Text: []byte("job")})
			for _, cmd := range cmds {
				if code := cmd.Wait(Patience); code != 0 {
					t.Fatalf("code %d\n%s", code, cmd.Err)
				}
			}
			if got, err := os.ReadFile(log); err != nil || string(got) != strings.Repeat("start\nend\n", jobs) {
				t.Fatalf("the jobs wrote %q, %v", got, err)
			}
		})
	}
}

// awaitQueued waits until the key "job" has n waiters. None of the commands may exit meanwhile.
func awaitQueued(t *testing.T, c *Cluster, n int, cmds ...*command) {
	t.Helper()
	Eventually(t, func() error {
		for _, cmd := range cmds {
			if cmd.Ended() {
				t.Fatalf("a waiting command exited with code %d\n%s", cmd.code(), cmd.Err)
			}
		}
		return waiters(c.Query("job"), n)
	})
}

// TestWaiterQueuedBehindItsOwnGrant cuts a connection without the leader noticing, so that the first attempt
// stays in the queue and is granted a lease that is longer than the wait.
func TestWaiterQueuedBehindItsOwnGrant(t *testing.T) {
	t.Parallel()
	c := StartProxied(t, 1)
	token := c.Obtain("job", 255)
	cmd := lockCommand(t, c, "job", "exit 7", "--wait", "60s", "--lease", "255s")
	awaitQueued(t, c, 1, cmd)
	c.Nodes[0].ClientLink().End(proxy.Unnoticed)
	awaitQueued(t, c, 2, cmd)
	c.Ask(wire.Request{Op: wire.OpRelease, Token: token, Text: []byte("job")})
	if code := cmd.Wait(Patience); code != 7 {
		t.Fatalf("code %d, the command's was 7\n%s", code, cmd.Err)
	}
}

// TestAcquireTimesOutAfterCut checks that an interrupted wait for a key that stays held is an ordinary
// timeout.
func TestAcquireTimesOutAfterCut(t *testing.T) {
	t.Parallel()
	c := StartProxied(t, 1)
	c.Obtain("job", 255)
	cmd := &command{Process: c.CLI("acquire", "job", "--lease", "15s", "--wait", "6s")}
	awaitQueued(t, c, 1, cmd)
	c.Nodes[0].ClientLink().End(proxy.Reset)
	if code := cmd.Wait(Patience); code != 75 {
		t.Fatalf("code %d, want 75 for a timeout\n%s", code, cmd.Err)
	}
}

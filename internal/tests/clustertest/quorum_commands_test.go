//go:build integration

package clustertest

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestCommandsNeedOnlyAQuorum runs each command after a power cut from which one node of three does not return. Each
// case has its own cluster, because an operation that a cluster has executed once might be treated differently.
func TestCommandsNeedOnlyAQuorum(t *testing.T) {
	t.Parallel()
	// TOKEN is that of the key "held", and ABSENT and FOLLOWER are node IDs.
	cases := map[string][]string{
		"plain": {
			"status", "ping", "locks", "waiters", "clients", "contention", "history", "jobs", "top", "member list", "init",
			"query held", "keep held TOKEN --lease 255s", "release held TOKEN",
			"acquire k --lease 15s", "break k --now", "lock k -- true", "bench --duration 100ms", "leader transfer FOLLOWER",
			"member remove ABSENT",
		},
		"break":        {"acquire k --lease 1s", "break k"},
		"break prefix": {"acquire jobs/k --lease 1s", "break --prefix jobs/ --yes"},
		"long lease":   {"lock k --lease 5m -- true", "keep held TOKEN --lease 1h"},
		"semaphore":    {"lock k --limit 2 -- true", "lock k --shared --value v -- true"},
		"once":         {"lock k --once 1h -- true", "release held TOKEN --after 1m"},
		"pause":        {"pause 1h", "pause end"},
		"restore":      {"snapshot restore FOREIGN", "snapshot save FILE", "snapshot inspect FILE"},
	}
	checkEveryCommandIsListed(t, cases)

	// A backup of another cluster with a semaphore needs both a pause and extended operations.
	foreign := filepath.Join(t.TempDir(), "foreign.tar")
	other := Start(t, 1)
	other.operate("acquire", "pool", "--limit", "2", "--lease", "1h")
	other.operate("snapshot", "save", foreign)
	other.Nodes[0].Stop()

	for name, lines := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := Start(t, 3)
			token := strings.TrimSpace(c.operate("acquire", "held", "--lease", "255s", "-o", "token"))
			for _, n := range c.Nodes {
				n.Kill()
			}
			c.Nodes[0].Start()
			c.Nodes[1].Start()
			follower := c.Others(c.WaitReady())[0]

			watch := c.CLI("watch", "held")
			Eventually(t, func() error {
				if !watch.Out.Has(token) {
					return fmt.Errorf("watch has not shown the holder: %s%s", watch.Out, watch.Err)
				}
				return nil
			})

			words := strings.NewReplacer("TOKEN", token, "ABSENT", c.Nodes[2].ID, "FOLLOWER", follower.ID,
				"FOREIGN", foreign, "FILE", filepath.Join(t.TempDir(), "backup.tar"))
			for _, line := range lines {
				args := strings.Fields(line)
				for i := range args {
					args[i] = words.Replace(args[i])
				}
				c.operate(args...)
			}
		})
	}
}

// checkEveryCommandIsListed fails if the program's help names a command for locks or a cluster that no case runs.
func checkEveryCommandIsListed(t *testing.T, cases map[string][]string) {
	covered := []string{"watch", "drill"} // the first runs in every case, and the second needs a node that it can stop
	for _, lines := range cases {
		for _, line := range lines {
			covered = append(covered, strings.Fields(line)[0])
		}
	}

	help := (&surface{t: t, program: Binary(t)}).output("--help")
	_, help, _ = strings.Cut(help, "Lock commands:")
	help, _, _ = strings.Cut(help, "Additional Commands:")
	listed := regexp.MustCompile(`(?m)^  (\S+) `).FindAllStringSubmatch(help, -1)
	if len(listed) == 0 {
		t.Fatal("the help lists no command")
	}
	for _, match := range listed {
		if !slices.Contains(covered, match[1]) {
			t.Errorf("no case runs %q", match[1])
		}
	}
}

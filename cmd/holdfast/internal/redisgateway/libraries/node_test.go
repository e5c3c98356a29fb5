//go:build integration && nightly && linux

package libraries

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

func TestNodeLibraries(t *testing.T) {
	dir := t.TempDir()
	check(t, os.CopyFS(dir, os.DirFS("testdata/node")))
	prepare(t, dir, "npm", "ci", "--ignore-scripts")
	node := runner{"node", filepath.Join(dir, "scenarios.mjs")}

	for _, version := range []string{"4", "5", "sesamecare"} {
		t.Run("redlock "+version, func(t *testing.T) { node.runWithFailover(t, "redlock", version) })
	}
	t.Run("redlock with two keys", func(t *testing.T) {
		node.run(t, "two-keys", startGateway(t, clustertest.Start(t, 1)).addr, "", nil)
	})
	t.Run("redis-semaphore", func(t *testing.T) { node.runWithFailover(t, "redis-semaphore", example(t, "js", 0)) })
	t.Run("warlock", func(t *testing.T) { node.runWithFailover(t, "warlock", "") })

	t.Run("passwords", func(t *testing.T) {
		access := filepath.Join(t.TempDir(), "access.yaml")
		rules := fmt.Appendf(nil, "clients:\n  app: {secrets: [\"sha256:%x\"], acquire: [job]}\n", sha256.Sum256([]byte("right")))
		check(t, os.WriteFile(access, rules, 0o600))
		c := clustertest.Start(t, 1, "--access-file", access)
		g := startGateway(t, c)

		node.run(t, "login", g.addr, "wrong", steps{"WRONGPASS": func() {}})
		node.run(t, "login", g.addr, "right", steps{"OK": func() {}})
		c.Nodes[0].Kill()
		node.run(t, "login", g.addr, "right", steps{"TRYAGAIN": func() {}})
	})
}

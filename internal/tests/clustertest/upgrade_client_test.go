//go:build integration

package clustertest

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/wire"
)

// TestReleasedClient runs the last release's commands, and so its Go client, against this version.
func TestReleasedClient(t *testing.T) {
	t.Parallel()
	old := lastRelease(t).binary(t) // first, because a build must not delay the running nodes
	c := Start(t, 3)
	leader := c.WaitReady()
	conn, _ := leader.dial2(t)
	pool := freshKey("pool")
	req := wire.Request{Limit: 2, LeaseMS: 3_600_000, Value: []byte("v"), Text: []byte(pool)}
	oldest := conn.acquireExt(req) // the first request of a new cluster
	newest := conn.acquireExt(req)

	viaFollower := "--endpoints=" + c.Others(leader)[0].Client
	if out := c.runProgram(old, 0, "lock", viaFollower, freshKey("job"), "--", "sh", "-c", "echo $HOLDFAST_TOKEN"); strings.TrimSpace(out) != fmt.Sprint(newest+1) {
		t.Errorf("token %q after %d", out, newest)
	}
	if out := c.runProgram(old, 0, "query", pool, "-o", "json"); !strings.Contains(out, fmt.Sprintf(`"%d"`, oldest)) {
		t.Errorf("query does not report the oldest holder, %d:\n%s", oldest, out)
	}
	c.runProgram(old, 0, "keep", pool, fmt.Sprint(newest), "--lease", "200s")
	c.runProgram(old, 0, "release", pool, fmt.Sprint(oldest))
	c.runProgram(old, 75, "lock", pool, "--wait", "0", "--", "true") // a free slot is not an exclusive lock
	for _, args := range [][]string{{"ping"}, {"status"}, {"locks"}, {"member", "list"}} {
		c.runProgram(old, 0, args...)
	}
	file := filepath.Join(t.TempDir(), "backup.tar")
	useReleasedVersion2(t, c, old, pool)
	c.runProgram(old, 0, "snapshot", "save", file)
	c.runProgram(old, 0, "release", pool, fmt.Sprint(newest))
	c.runProgram(old, 0, "lock", pool, "--wait", "0", "--", "true")
}

// useReleasedVersion2 needs a semaphore of two whose slot 0 is free.
func useReleasedVersion2(t testing.TB, c *Cluster, old, pool string) {
	if out := c.runProgram(old, 0, "lock", pool, "--limit", "2", "--value", "second", "--", old, "query", pool); !strings.Contains(out, "second") {
		t.Errorf("query does not report the value:\n%s", out)
	}
	read, once := freshKey("read"), freshKey("once")
	c.runProgram(old, 0, "acquire", read, "--shared", "--lease", "1h")
	c.runProgram(old, 0, "lock", read, "--shared", "--wait", "1h", "--", "true")
	c.runProgram(old, 0, "lock", once, "--at-least", "1h", "--cluster-name", c.Name, "--", "true")
	c.runProgram(old, 75, "lock", once, "--wait", "0", "--", "true")
}

// runProgram runs a command of a release and checks its exit code. It returns standard output after
// a success, and otherwise standard error.
func (c *Cluster) runProgram(program string, code int, args ...string) string {
	c.t.Helper()
	p := StartProcess(c.t, c.cliEnv(), program, args...)
	if got := p.Wait(Patience); got != code {
		c.t.Fatalf("released holdfast %s: exit code %d, want %d\n%s", strings.Join(args, " "), got, code, p.Err)
	}
	if code != 0 {
		return p.Err.String()
	}
	return p.Out.String()
}

// acquireExt sends an extended acquire that must be granted at once, and returns the token.
func (c *Conn) acquireExt(req wire.Request) uint64 {
	c.t.Helper()
	req.Op = wire.OpAcquireExt
	return c.answer(req, wire.OpGranted).Token
}

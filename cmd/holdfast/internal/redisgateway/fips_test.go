//go:build integration

package redisgateway

import (
	"crypto/fips140"
	"os"
	"os/exec"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// A process reads the mode only at its start, so the test runs itself in another one.
func TestScriptsWorkInFIPSOnlyMode(t *testing.T) {
	const mode = "fips140=only"
	if os.Getenv("GODEBUG") != mode {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), "GODEBUG="+mode)
		output, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, output)
		}
		return
	}

	if !fips140.Enforced() {
		t.Fatal("the mode is not enforced")
	}
	withGateway(t, 1, func(_ *testing.T, _ *virtual.Cluster, g *gateway) {
		const name = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db" // drivers compute it themselves
		p := g.dial()
		p.want("$"+name, "SCRIPT", "LOAD", "return 1")
		p.want(":1", "EVALSHA", name, "0")
		p.want(":1", eval(takeOrRenew, "k", "a", "60000")...)
		p.want(":1", eval(checkDelete, "k", "a")...)
	})
}

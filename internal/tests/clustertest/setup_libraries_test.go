//go:build integration

package clustertest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

// TestSetupEnvironment takes a lock from every language with nothing but the environment file of "holdfast setup".
// The CA is being replaced, so the CA file has two, and the second has issued the node's certificate.
func TestSetupEnvironment(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	env := []string{"DIR=" + dir, "BINARY=" + Binary(t)}
	run := func(t *testing.T, script string) {
		t.Helper()
		p := StartProcess(t, env, "sh", "-ec", `holdfast() { "$BINARY" "$@"; }; cd testdata/environment; client=../../../../../client`+"\n"+script)
		if code := p.Wait(3 * Patience); code != 0 {
			t.Fatalf("%s: exit code %d:\n%s%s", script, code, p.Out, p.Err)
		}
	}
	run(t, fmt.Sprintf(`holdfast setup "$DIR" --cluster-name prod --peers n1=%s
holdfast setup "$DIR" --reissue ca
holdfast setup "$DIR" --clients billing
holdfast install "$DIR/nodes/n1" --to "$DIR/etc" --user "$(id -un)"`, testport.Addr(testport.Reserve(t, 3)+1)))
	StartProcess(t, nil, Binary(t), "serve", "--config", filepath.Join(dir, "etc/holdfast.yaml"),
		"--data-dir", filepath.Join(dir, "data"), "--store-timeout", "1m")
	const load = `. "$DIR/clients/billing/holdfast.env"; `
	run(t, load+"holdfast status --wait 1m")

	for _, c := range []struct{ name, tool, command string }{
		{"command", "sh", "holdfast lock billing/command -- true"},
		{"go", "go", "go run lock.go"},
		{"python", "python3", "PYTHONPATH=$client/python/src python3 lock.py"},
		{"typescript", "node", "$client/typescript/build; node lock.mjs"},
		{"java", "javac", `javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -encoding UTF-8 -d "$DIR/java" Main.java \
			$(find $client/java/src/main/java/io -name '*.java'); java -cp "$DIR/java" Main`},
	} {
		t.Run(c.name, func(t *testing.T) {
			if _, err := exec.LookPath(c.tool); err != nil && os.Getenv("CI") != "true" {
				t.Skip("NOT TESTED:", err)
			}
			run(t, load+c.command+"; holdfast history billing/"+c.name+` -o json | grep '"holder_identity": "billing"'`)
		})
	}
}

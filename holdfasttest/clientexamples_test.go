//go:build integration

package holdfasttest_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/holdfasttest"
)

// TestClientExamples runs the examples of package client, whose own tests must not import a server.
func TestClientExamples(t *testing.T) {
	node, err := holdfasttest.Open(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	cmd := exec.Command("go", "test", "-count=1", "-vet=off", "-v", "-run", "^Example", "../client")
	cmd.Env = append(os.Environ(), "EXAMPLE_ENDPOINTS="+strings.Join(node.Endpoints(), " "))
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "--- PASS: ExampleClient_Do ") {
		t.Fatalf("%v\n%s", err, out)
	}
}

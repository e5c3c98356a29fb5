//go:build integration

package haproxy

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/venv"
)

// pooledHolder acquires a lock, and renews it on each of three sessions for every line of its input. requests
// keeps a session's connection, and drops the secret when it follows a redirect.
const pooledHolder = `
import sys
import requests

sessions = [requests.Session() for _ in range(3)]
for s in sessions:
    s.trust_env = False
    s.headers["Authorization"] = "Bearer app-secret"
grant = sessions[0].post(sys.argv[1] + "acquire", json={"key": "k", "lease": "1h"}).json()
renewal = {"key": "k", "token": grant["token"], "lease": "1h"}
for _ in sys.stdin:
    print(*[s.post(sys.argv[1] + "renew", json=renewal).status_code for s in sessions], flush=True)
`

// TestHAProxyMovesPooledConnections checks that once the balancer has found the new leader, no renewal fails.
func TestHAProxyMovesPooledConnections(t *testing.T) {
	t.Parallel()
	haproxy := findHAProxy(t)
	python := venv.Python(t, "testdata/requirements.txt")
	access := filepath.Join(t.TempDir(), "access.yaml")
	rules := fmt.Sprintf("clients:\n  app: {secrets: [%q], acquire: ['*'], admin: true}\n", secure.ProofOf([]byte("app-secret")))
	if err := os.WriteFile(access, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	c := clustertest.StartHTTP(t, 3, append([]string{"--access-file", access}, relaxedFlags...)...)
	_, api := startHAProxy(t, haproxy, c)
	url := "http://" + api + "/v1/"
	awaitOnlyLeader(t, url)

	holder := exec.CommandContext(t.Context(), python, "-c", pooledHolder, url)
	holder.Stderr = t.Output()
	stdin, _ := holder.StdinPipe()
	stdout, _ := holder.StdoutPipe()
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = holder.Wait() })
	statuses := bufio.NewReader(stdout)
	renew := func(when string) {
		t.Helper()
		fmt.Fprintln(stdin)
		if got, err := statuses.ReadString('\n'); strings.TrimSpace(got) != "200 200 200" {
			t.Fatalf("renewals %s: statuses %q, error %v", when, got, err)
		}
	}
	renew("at the first leader")
	for range 2 {
		// A follower forwards the request, so the admin port needs no balancing.
		next := c.Others(c.WaitLeader())[0]
		if _, err := curl("-f", "-H", "Authorization: Bearer app-secret", "-H", "Content-Type: application/json",
			"-d", fmt.Sprintf(`{"node":%q}`, next.ID), "http://"+next.Admin+"/v1/leader/transfer"); err != nil {
			t.Fatal(err)
		}
		awaitOnlyLeader(t, url)
		renew("after a transfer to " + next.ID)
	}
}

//go:build integration

package tests

import (
	"os/exec"
	"strings"
	"testing"
)

// A restore needs the original's cluster name, which the chart would otherwise derive from the clone's namespace.
func TestCloneHasTheOriginalsName(t *testing.T) {
	t.Parallel()
	clusterName := func(namespace, values string) string {
		set := helmRelease{name: "locks", namespace: namespace, values: values}.render(t).set(t)
		return envMap(podEnv(t, set, set.Name+"-0"))["HOLDFAST_CLUSTER_NAME"]
	}
	values := documented(t, "backups.md", "## Clone a cluster", "`(clusterName: [^`]*)`")[0]
	got, want := clusterName("staging", values), clusterName("locks", "")
	if got != want {
		t.Errorf("the clone is named %q, want %q", got, want)
	}
}

func TestExpiryOfASecret(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	err := exec.Command(program(t), "certs", dir, "--clients", "node").Run()
	if err != nil {
		t.Fatal(err)
	}
	s := newAPIServer(t)
	s.storeSecret("nodes-tls", map[string][]byte{"tls.crt": []byte(read(t, dir+"/node.pem"))})

	command := documented(t, "kubernetes.md", "### See when the certificates expire", "```sh\n([^`]*get secret[^`]*)")[0]
	out, err := s.script(helmNames(t) + command)
	if err != nil || !strings.HasPrefix(out, "notAfter=") {
		t.Errorf("got %v, want the date of expiry:\n%s", err, out)
	}
}

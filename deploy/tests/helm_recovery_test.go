//go:build integration

package tests

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	certsv1 "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	kubernetesPage          = "../docs/kubernetes.md"
	recoverPodsPage         = "../docs/kubernetes-recovery.md"
	deletedNamespaceHeading = "### After a deleted namespace"
)

// helmNames returns the commands that set the names of a Helm release.
func helmNames(t *testing.T) string {
	return documented(t, "kubernetes.md", "## Set the names", "```sh\n([^`]*)")[0]
}

func TestChartKeepsRecoveredDirectory(t *testing.T) {
	t.Parallel()
	const want = "set settings.data-dir=/var/lib/holdfast/recovered,settings.join-only=true,"
	live := helmRelease{values: recoveryValues(t, survivorHeading)}.render(t).objects
	_, err := helmRelease{live: live}.template(t)
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

// The page repeats the commands that other tests run from docs/kubernetes.md.
func TestRecoveryPageRepeatsTheBackup(t *testing.T) {
	t.Parallel()
	words := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	want := example(t, kubernetesPage, "## Backups", "sh")
	got := documented(t, "kubernetes-recovery.md", "## Finish the recovery", "```sh\n([^`]*cronjob/[^`]*)")[0]
	if words(got) != words(want) {
		t.Errorf("the recovery takes a backup with:\n%s\nwant:\n%s", got, want)
	}
}

// storeSecret stores a Secret in the namespace "locks".
func (s *apiServer) storeSecret(name string, data map[string][]byte) {
	s.store(&corev1.Secret{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Secret"}, ObjectMeta: metav1.ObjectMeta{Name: name}, Data: data})
}

// The manual saves the Secret from which the chart's issuer takes its CA, and restores it in another Kubernetes.
func TestSavedCAIsRestored(t *testing.T) {
	t.Parallel()
	values := example(t, installPage, "## Install with Helm", "yaml")
	var name string
	for _, issuer := range allOf[*certsv1.Issuer](helmRelease{name: "locks", namespace: "locks", values: values}.render(t).objects) {
		if issuer.Spec.CA != nil {
			name = issuer.Spec.CA.SecretName
		}
	}

	names := "set -e; cd " + t.TempDir() + "\n" + helmNames(t)
	lost := newAPIServer(t)
	lost.storeSecret(name, map[string][]byte{"tls.key": []byte("old key")})
	save := example(t, kubernetesPage, "### Save the Secrets", "sh")
	out, err := lost.script(names + save + "ls -l secrets.yaml")
	if err != nil || !strings.HasPrefix(out, "-rw-------") {
		t.Fatalf("got %v, want a private file:\n%s", err, out)
	}

	// A repeat after the loss fails, and must leave the file.
	s := newAPIServer(t)
	out, err = s.script(names + save)
	if err == nil {
		t.Errorf("saved a Secret that does not exist:\n%s", out)
	}
	out, err = s.script(names + example(t, recoverPodsPage, deletedNamespaceHeading, "sh"))
	want := example(t, recoverPodsPage, deletedNamespaceHeading, "text")
	if err != nil || !slices.Equal(strings.Fields(out), strings.Fields(want)) {
		t.Fatalf("got %v and:\n%swant:\n%s", err, out, want)
	}
	secrets := allOf[*corev1.Secret](s.live().objects)
	if len(secrets) != 1 || string(secrets[0].Data["tls.key"]) != "old key" {
		t.Errorf("restored %v, want the old CA", secrets)
	}
}

// A client gets the new CA and keeps its secret. Before the nodes have a CA, the commands change nothing.
func TestClientGetsNewCA(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	s.storeSecret("holdfast-client", map[string][]byte{"ca.crt": []byte("old"), "secret": []byte("kept")})
	script := helmNames(t) + strings.ReplaceAll(example(t, recoverPodsPage, "### Without the old CA", "sh"), "-n billing", "-n locks")
	for _, c := range []struct{ nodes, want string }{{"", "old kept"}, {"new", "new kept"}} {
		s.storeSecret("locks-holdfast-nodes", map[string][]byte{"ca.crt": []byte(c.nodes)})
		out, err := s.script(script)
		client := allOf[*corev1.Secret](s.live().objects)[0]
		got := fmt.Sprintf("%s %s", client.Data["ca.crt"], client.Data["secret"])
		if got != c.want || (err == nil) != (c.nodes != "") {
			t.Errorf("with the CA %q, the client has %q, want %q: %v: %s", c.nodes, got, c.want, err, out)
		}
	}
}

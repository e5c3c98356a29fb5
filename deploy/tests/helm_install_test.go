//go:build integration

package tests

import (
	"slices"
	"strings"
	"testing"
)

const (
	installPage            = "../docs/kubernetes-install.md"
	ownCertificatesHeading = "## Install without cert-manager"
)

const (
	applicationDir     = "kubernetes/application"
	applicationPage    = applicationDir + "/README.md"
	credentialsHeading = "## Give it access"
	deployHeading      = "## Deploy the application"
)

// The first values that a reader copies need no insecure setting, and the page shows the notes that they give.
func TestInstallPageValues(t *testing.T) {
	t.Parallel()
	values := mergeValues(t, example(t, installPage, "## Install with Helm", "yaml"))
	if needsInsecure(values) {
		t.Fatal("the values have no TLS")
	}
	notes := helmRelease{name: "locks", namespace: "locks", values: values}.render(t).notes
	for setting := range strings.FieldsSeq(example(t, installPage, "## Connect a client", "text")) {
		if !slices.Contains(strings.Fields(notes), setting) {
			t.Errorf("the notes lack %q:\n%s", setting, notes)
		}
	}
}

// The page repeats steps that other tests run from other pages.
func TestInstallPageRepeatsTestedSteps(t *testing.T) {
	t.Parallel()
	words := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	page := words(read(t, installPage))
	for _, step := range []string{
		example(t, applicationPage, credentialsHeading, "sh"),
		example(t, applicationPage, credentialsHeading, "yaml"),
		example(t, "../docs/kubernetes.md", "## Upgrade", "sh"),
	} {
		if !strings.Contains(page, words(step)) {
			t.Errorf("%s lacks this step:\n%s", installPage, step)
		}
	}
}

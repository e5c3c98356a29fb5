//go:build integration

package tests

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"helm.sh/helm/v3/pkg/chartutil"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// documented returns the first group of each match of pattern in a page of the manual, after a heading.
func documented(t *testing.T, page, heading, pattern string) (groups []string) {
	t.Helper()
	_, section, _ := strings.Cut(read(t, "../docs/"+page), "\n"+heading+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(section, -1) {
		groups = append(groups, m[1])
	}
	if len(groups) == 0 {
		t.Fatalf("%s has no %s under %q", page, pattern, heading)
	}
	return groups
}

// The recoveries in docs/manual-kubernetes-recovery.md.
const (
	recoveryPage    = "manual-kubernetes-recovery.md"
	survivorHeading = "## Recover a directory by hand"
	startHeading    = "## Start the nodes"
	stopHeading     = "## Stop the nodes"
	setAsideHeading = "## Set volumes aside"
)

// recoveryValues returns the chart's values for a recovery.
func recoveryValues(t *testing.T, heading string) string {
	return mergeValues(t, recoveryYAML(t, heading, "settings:")...)
}

// recoveryYAML returns the blocks with the given beginning that a recovery applies. Each applies those of "Start the nodes".
func recoveryYAML(t *testing.T, heading, beginning string) (blocks []string) {
	for _, section := range slices.Compact([]string{heading, startHeading}) {
		blocks = append(blocks, documented(t, recoveryPage, section, "```yaml\n( *"+beginning+"[^`]*)")[0])
	}
	return blocks
}

// recoveryEnv is recoveryValues for the manifests.
func recoveryEnv(t *testing.T, heading string) (env []corev1.EnvVar) {
	for _, block := range recoveryYAML(t, heading, "- ") {
		var more []corev1.EnvVar
		if err := yaml.UnmarshalStrict([]byte(block), &more); err != nil {
			t.Fatal(err)
		}
		env = append(env, more...)
	}
	return env
}

// mergeValues merges files of values, of which the earlier wins.
func mergeValues(t *testing.T, texts ...string) string {
	values := map[string]any{}
	for _, text := range texts {
		more, err := chartutil.ReadValues([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		values = chartutil.MergeTables(values, more)
	}
	merged, err := yaml.Marshal(values)
	if err != nil {
		t.Fatal(err)
	}
	return string(merged)
}

// Each recovery ends with join-only, and with the same settings for the chart and the manifests.
func TestRecoverySettings(t *testing.T) {
	t.Parallel()
	for _, heading := range []string{survivorHeading, startHeading} {
		chart := helmRelease{values: recoveryValues(t, heading)}.render(t).set(t).Spec.Template.Spec.Containers[0].Env
		manifests := recoveryEnv(t, heading)
		for _, want := range append(manifests, corev1.EnvVar{Name: "HOLDFAST_JOIN_ONLY", Value: "true"}) {
			if !slices.Contains(chart, want) || !slices.Contains(manifests, want) {
				t.Errorf("%s: the chart or the manifests lack %s=%s", heading, want.Name, want.Value)
			}
		}
	}
}

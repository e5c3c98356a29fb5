//go:build integration

package tests

import (
	"strings"
	"testing"
)

// The chart renders no port that a node would refuse to open. Its refusal names both ways, and the one that changes nothing.
func TestChartNeedsTLSOrInsecure(t *testing.T) {
	t.Parallel()
	const (
		tlsValues = "tls: {secretName: nodes}"
		keepPlain = "add settings.insecure=true to its values"
		keepTLS   = "This release has TLS"
	)
	for _, c := range []struct {
		installed string // empty for no release
		command   []string
		values    string
		want      string // after both ways
	}{
		{"", []string{"install"}, "", ""},
		{"", []string{"install", "--no-hooks"}, "check: {enabled: false}", ""},
		{"", []string{"install"}, "settings: {insecure: false}", ""},
		{"", []string{"install"}, "extraEnv: [{name: HOLDFAST_INSECURE, value: ''}]", ""},
		{"", []string{"install"}, "external: {enabled: true, type: NodePort}", ""},
		{"", []string{"install"}, chartVariants["plain access"], ""}, // which leaves the peer port open
		{"", []string{"template"}, "", keepPlain},
		{insecureValues, []string{"upgrade"}, "replicas: 3", keepPlain},
		{tlsValues, []string{"upgrade"}, "replicas: 3", keepTLS},
	} {
		s := newAPIServer(t)
		if c.installed != "" {
			s.mustHelm(s.upgrade(chartDir, c.installed)...)
		}
		out, err := s.helm(append(c.command, "locks", chartDir, "--values", s.file(c.values))...)
		namesBoth := strings.Contains(out, "set tls.secretName or tls.certManager") && strings.Contains(out, "set settings.insecure=true")
		if err == nil || !namesBoth || strings.Contains(out, keepPlain) != (c.want == keepPlain) || strings.Contains(out, keepTLS) != (c.want == keepTLS) {
			t.Errorf("%+v: got %v:\n%s", c, err, out)
		}
	}
	helmRelease{values: "extraEnv: [{name: HOLDFAST_INSECURE, value: 'true'}]"}.render(t)
}

// Under TLS, no pod that listens gets the variable. Without TLS, the gateways need it too.
func TestChartOpensOnlyOnRequest(t *testing.T) {
	t.Parallel()
	for name, values := range chartVariants {
		for kind, pod := range (helmRelease{values: values}).render(t).pods() {
			if kind != "StatefulSet" && kind != "Deployment" {
				continue
			}
			isOpen := false
			for _, v := range pod.Spec.Containers[0].Env {
				isOpen = isOpen || v.Name == "HOLDFAST_INSECURE"
			}
			if isOpen != needsInsecure(values) {
				t.Errorf("%s: the %s has HOLDFAST_INSECURE: %v", name, kind, isOpen)
			}
		}
	}
}

package tests

import (
	"reflect"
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

// The plain admin port of 0.17 accepts no certificate. The check therefore has a flag that 0.17 rejects exactly if the backup job presents one there.
func TestCheckRefusesImageWithoutBackups(t *testing.T) {
	t.Parallel()
	const backup = "backup: {enabled: true}\n"
	for values, want := range map[string]string{
		backup + "tls: {secretName: nodes}":                             "--insecure=false",
		backup + "tls: {secretName: nodes}\nsettings: {insecure: true}": "--insecure=true",
		backup + "tls: {certManager: {enabled: true, createCA: true}}":  "--insecure=true", // the check lacks the certificates
		backup:                     "",
		chartVariants["own files"]: "",
		"tls: {secretName: nodes}": "",
	} {
		out := helmRelease{values: values, live: helmRelease{values: values}.render(t).objects}.render(t)
		got := strings.Join(out.pods()["check"].Spec.Containers[0].Args[2:], " ")
		if got != want {
			t.Errorf("%s\nthe check has the flags %q, want %q", values, got, want)
		}
	}
}

// An upgrade of the last release without the setting changes nothing, and the way back needs no step but to drop it.
func TestPlainReleaseUpgradesAndReturns(t *testing.T) {
	t.Parallel()
	s, released := newAPIServer(t), releasedChart(t, lastRelease(t))
	s.mustHelm(s.upgrade(released, "")...)
	before := s.live()
	s.helmFails("add settings.insecure=true", "upgrade", "locks", chartDir, "--reuse-values")
	if !reflect.DeepEqual(before, s.live()) {
		t.Error("the refused upgrade has changed an object")
	}

	for _, back := range [][]string{{"rollback", "locks", "1"}, s.upgrade(released, "replicas: 3")} {
		s.mustHelm("upgrade", "locks", chartDir, "--reuse-values", "--set", "settings.insecure=true")
		checkPodConfig(t, "after the upgrade", podEnv(t, s.live().set(t), "locks-holdfast-0"))
		s.mustHelm(back...)
		if pods := s.live().set(t).Spec.Template; !reflect.DeepEqual(pods, before.set(t).Spec.Template) {
			t.Errorf("helm %s has left the pods as %v", back[0], pods)
		}
	}
}

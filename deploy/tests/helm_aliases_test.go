//go:build integration

package tests

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A release has at most one cluster, however a parent chart names or nests its copies of the chart.
func TestChartRefusesSecondCopy(t *testing.T) {
	t.Parallel()
	const values = `
a: {fullnameOverride: a, clusterName: a, settings: {insecure: true}}
b: {fullnameOverride: b, clusterName: b, settings: {insecure: true}}
inner: {a: {fullnameOverride: c, clusterName: c, settings: {insecure: true}}}`
	parent := t.TempDir()
	for dir, metadata := range map[string]string{
		"": `{apiVersion: v2, name: parent, version: 1.0.0, dependencies: [
			{name: holdfast, version: "*", alias: a},
			{name: holdfast, version: "*", alias: b, condition: b.enabled},
			{name: inner, version: "*", condition: inner.enabled}]}`,
		"charts/inner": `{apiVersion: v2, name: inner, version: 1.0.0, dependencies: [{name: holdfast, version: "*", alias: a}]}`,
	} {
		if err := os.CopyFS(filepath.Join(parent, dir, "charts/holdfast"), os.DirFS(chartDir)); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(parent, dir, "Chart.yaml"), []byte(metadata), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	s := newAPIServer(t)
	for _, command := range []string{"template", "install"} {
		args := func(enabled string) []string {
			return []string{command, "locks", parent, "--values", s.file(values), "--set", enabled}
		}
		s.helmFails("has the chart twice", args("b.enabled=true,inner.enabled=false")...)
		s.helmFails("has the chart twice", args("b.enabled=false,inner.enabled=true")...)
		out := s.mustHelm(args("b.enabled=false,inner.enabled=false")...)
		if command == "template" && strings.Count(out, "\nkind: StatefulSet\n") != 1 {
			t.Errorf("want one StatefulSet for one alias:\n%s", out)
		}
	}
}

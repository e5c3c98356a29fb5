//go:build integration && nightly

package main

import (
	"debug/buildinfo"
	"regexp"
	"strings"
	"testing"
)

// checkNotices compares notices with the modules that the linker recorded in a binary.
func checkNotices(t *testing.T, notices, binary string) {
	t.Helper()
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		t.Fatal(err)
	}
	titles := []string{goComponent + " " + info.GoVersion}
	for _, m := range info.Deps {
		titles = append(titles, m.Path+" "+m.Version)
	}
	for _, title := range titles {
		match(t, notices, `=\n`+regexp.QuoteMeta(title)+`\n=+\n\nSource code: https://`)
	}
	if got := strings.Count(notices, "\nSource code: "); got != len(titles) {
		t.Errorf("%d notices for %d components", got, len(titles))
	}
	match(t, notices, `github.com/hashicorp/raft v\S+\n=+\n\nSource code: .*\n\n.*\(MPL-2\.0\)`)
}

// Listing a platform's packages compiles nothing.
func TestNoticesOfEveryPlatform(t *testing.T) {
	t.Parallel()
	for _, platform := range allPlatforms {
		notices, err := (&tree{goTool: "go", dir: checkout}).notices(t.Context(), platform)
		if err != nil {
			t.Fatal(err)
		}
		match(t, string(notices), `(?s)^Third-party notices for holdfast on `+platform+`.*Copyright \d+ The Go Authors.*--- NOTICE ---`)
	}
}

func TestNoticesFollowThePackages(t *testing.T) {
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{
		"go/src/fmt/print.go": "", "sys/LICENSE": "Go's terms",
		"lib/COPYING": "Mozilla Public License, version 2.0", "lib/NOTICE.txt": "a notice", "lib/license.go": "program text",
		"lib/copied/LICENSE.md": "copied terms", "lib/copied/used/a.go": "", "lib/unused/LICENSE": "unused terms",
		"bare/NOTICE": "",
	})
	in := func(module, name, pkg string) listedPackage {
		return listedPackage{Dir: dir + "/" + name + pkg, Module: &listedModule{Path: module, Version: "v2.0.0", Dir: dir + "/" + name}}
	}
	packages := []listedPackage{
		{Dir: dir + "/go/src/fmt", Root: dir + "/go", Standard: true},
		in("golang.org/x/sys", "sys", ""), in("github.com/a/lib/v2", "lib", "/copied/used"), {Module: &listedModule{Main: true}},
	}
	packages[2].Module.Replace = &listedModule{Path: "github.com/fork/lib/v2", Version: "v2.0.1"}
	components, err := componentsOf(packages, "go1")
	if err != nil {
		t.Fatal(err)
	}
	notices := string(formatNotices("linux/amd64", components))
	match(t, notices, `(?s)library go1\n=.*Go's terms.*https://github.com/fork/lib, .*@v2.0.1.*MPL-2.0.*a notice.*copied terms.*Go's terms`)
	if strings.Contains(notices, "unused") || strings.Contains(notices, "program text") || strings.Count(notices, "MPL-2.0") != 1 {
		t.Errorf("the notices contain too much:\n%s", notices)
	}
	if _, err := componentsOf(append(packages, in("bare.example", "bare", "")), "go1"); err == nil || !strings.Contains(err.Error(), "bare.example") {
		t.Errorf("got %v, want an error that names the module without a license", err)
	}
}

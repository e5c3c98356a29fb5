//go:build integration

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"golang.org/x/exp/apidiff"
)

// module writes a module in which package client declares T, and package wire uses it.
func module(t *testing.T, a, internal string) string {
	t.Helper()
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":                 {Data: []byte("module m\ngo 1.27\n")},
		".ci/releases":           {Data: []byte("# none yet\n")},
		"client/a.go":            {Data: []byte("package client\n" + a)},
		"wire/b.go":              {Data: []byte("package wire\nimport \"m/client\"\nfunc Use(*client.T) {}")},
		nestedModule + "/go.mod": {Data: []byte("module m/" + nestedModule + "\ngo 1.27\nrequire m v0.0.0\nreplace m => ../..")},
		nestedModule + "/n.go":   {Data: []byte(`package n; import _ "m/client"`)},
		"internal/x/x.go":        {Data: []byte("package x\n" + internal)},
	})
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func mustLoad(t *testing.T, dir string) *apidiff.Module {
	t.Helper()
	m, err := load(dir)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestIncompatibleChanges(t *testing.T) {
	const moved = `import "m/internal/x"; type T = x.U; const C = 1`
	old := module(t, `type T struct{ F int }; func (T) M() {}; const C = 1`, `func Helper() {}`)
	for name, tc := range map[string]struct{ a, internal, want string }{
		"moved":                 {moved, `type U struct{ F int }; func (U) M() {}`, ""},
		"moved, field retyped":  {moved, `type U struct{ F uint }; func (U) M() {}`, "F: changed from int to uint"},
		"moved, method removed": {moved, `type U struct{ F int }`, "M: removed"},
		"constant changed":      {`type T struct{ F int }; func (T) M() {}; const C = 2`, ``, "C: value changed"},
		"constant removed":      {`type T struct{ F int }; func (T) M() {}`, ``, "C: removed"},
	} {
		t.Run(name, func(t *testing.T) {
			changes := compare(mustLoad(t, old), mustLoad(t, module(t, tc.a, tc.internal)))
			if got := strings.Join(changes, "\n"); (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
}

func write(t *testing.T, dir, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func requireError(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestListing(t *testing.T) {
	const a = `import "m/internal/x"; type T struct{ base }; type base struct{}; func Open(name string) []*x.U { return nil };`
	const internal = `type U struct{};`
	dir := module(t, a, internal)
	requireError(t, checkListing(dir, true), "")
	for name, tc := range map[string]struct{ a, internal, want string }{
		"private changes":    {strings.Replace(a, "name", "path", 1) + `func (T) m() {}`, internal + `func Helper() {}`, ""},
		"function":           {a + `func F[E any](...E) {}`, internal, "+ client.F func(...E)"},
		"constant":           {a + `const C uint = 1`, internal, "+ client.C const uint"},
		"promoted method":    {a + `func (*base) M() {}`, internal, "+ client.T.M func()"},
		"promoted field":     {strings.Replace(a, "base struct{}", "base struct{ F int }", 1), internal, "+ client.(base).F field int"},
		"leak from internal": {a, internal + `func (U) M() {}`, "+ client.(x.U).M func()"},
		"removal":            {`type T struct{}`, internal, "- client.Open func(string) []*x.U"},
	} {
		t.Run(name, func(t *testing.T) {
			write(t, dir, "client/a.go", "package client\n"+tc.a)
			write(t, dir, "internal/x/x.go", "package x\n"+tc.internal)
			requireError(t, checkListing(dir, false), tc.want)
		})
	}
}

func TestOnlyPromisedPackagesCount(t *testing.T) {
	for dir, counts := range map[string]bool{"client/fence": true, nestedModule: true, "client/conformance": false, "cluster": false} {
		t.Run(dir, func(t *testing.T) {
			before := module(t, `type T int`, ``)
			requireError(t, os.MkdirAll(filepath.Join(before, dir), 0o700), "")
			write(t, before, dir+"/c.go", `package n; const C = 1`)

			changes := compare(mustLoad(t, before), mustLoad(t, module(t, `type T int`, ``)))
			if removed := strings.Contains(strings.Join(changes, "\n"), "removed"); removed != counts {
				t.Errorf("the changes are %q", changes)
			}
		})
	}
}

// A name that only the last release has must stay, and one that only an earlier release has need not.
func TestOnlyTheLastReleaseCounts(t *testing.T) {
	dir, releases := module(t, `type T int`, ``), ""
	requireError(t, checkLastRelease(dir), "lists no release")
	git := func(args ...string) string {
		cmd := exec.Command("git", append([]string{"-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"}, args...)...)
		cmd.Dir = dir
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("git %v: %v", args, err)
		}
		return string(out)
	}
	git("init")
	for _, source := range []string{`type T int; const B = 1`, `type T int; const C = 1`} {
		write(t, dir, "client/a.go", "package client\n"+source)
		git("add", ".")
		git("commit", "-m", "release")
		releases += git("rev-parse", "HEAD")
	}
	write(t, dir, releasesFile, releases)
	requireError(t, checkLastRelease(dir), "")
	write(t, dir, "client/a.go", "package client\ntype T int")
	requireError(t, checkLastRelease(dir), "C: removed")
	write(t, dir, "client/a.go", "package client\ntype T int; const C, D = 1, 2")
	requireError(t, checkLastRelease(dir), "")
	write(t, dir, releasesFile, strings.Repeat("1", 40))
	requireError(t, checkLastRelease(dir), "git fetch --unshallow")
}

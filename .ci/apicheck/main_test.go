package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"golang.org/x/exp/apidiff"
)

// module writes a module in which package a declares T, and package b uses it.
func module(t *testing.T, a, internal string) string {
	t.Helper()
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":          {Data: []byte("module m\ngo 1.26\n")},
		".ci/releases":    {Data: []byte("# none yet\n")},
		"a/a.go":          {Data: []byte("package a\n" + a)},
		"b/b.go":          {Data: []byte("package b\nimport \"m/a\"\nfunc Use(*a.T) {}")},
		"internal/x/x.go": {Data: []byte("package x\n" + internal)},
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

// The working tree is loaded once, so a comparison must leave it as it was for the next release.
func TestReleasesOnBothSidesOfAMove(t *testing.T) {
	const moved, internal = `import "m/internal/x"; type T = x.U`, `type U struct{ F int }`
	now := mustLoad(t, module(t, moved, internal))
	listing := list(now)
	for _, a := range []string{`type T struct{ F int }`, moved} {
		if changes := compare(mustLoad(t, module(t, a, internal)), now); len(changes) > 0 {
			t.Errorf("since %s: %q", a, changes)
		}
	}
	if got := list(now); !slices.Equal(got, listing) {
		t.Errorf("the comparisons have changed the API from %q to %q", listing, got)
	}
}

func TestTwoTypesThatWereMergedAreRestored(t *testing.T) {
	inBoth := func(source string) *apidiff.Module {
		dir := module(t, source, `type U int`)
		write(t, dir, "b/b.go", "package b\n"+source)
		return mustLoad(t, dir)
	}
	now := inBoth(`import "m/internal/x"; type T = x.U`)
	listing := list(now)
	compare(inBoth(`type T int`), now)
	if got := list(now); !slices.Equal(got, listing) {
		t.Errorf("the comparison has changed the API from %q to %q", listing, got)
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
		"function":           {a + `func F[E any](...E) {}`, internal, "+ a.F func(...E)"},
		"constant":           {a + `const C uint = 1`, internal, "+ a.C const uint"},
		"promoted method":    {a + `func (*base) M() {}`, internal, "+ a.T.M func()"},
		"promoted field":     {strings.Replace(a, "base struct{}", "base struct{ F int }", 1), internal, "+ a.(base).F field int"},
		"leak from internal": {a, internal + `func (U) M() {}`, "+ a.(x.U).M func()"},
		"removal":            {`type T struct{}`, internal, "- a.Open func(string) []*x.U"},
	} {
		t.Run(name, func(t *testing.T) {
			write(t, dir, "a/a.go", "package a\n"+tc.a)
			write(t, dir, "internal/x/x.go", "package x\n"+tc.internal)
			requireError(t, checkListing(dir, false), tc.want)
		})
	}
}

func TestNestedModuleCounts(t *testing.T) {
	withNested := func(source string) string {
		dir := module(t, `type T int`, ``)
		requireError(t, os.CopyFS(filepath.Join(dir, nestedModule), fstest.MapFS{
			"go.mod": {Data: []byte("module m/" + nestedModule + "\ngo 1.26\nrequire m v0.0.0\nreplace m => ../..")},
			"n.go":   {Data: []byte(`package n; import "m/a"; func Use(a.T) {};` + source)},
		}), "")
		return dir
	}
	changes := compare(mustLoad(t, withNested(`const C = 1`)), mustLoad(t, withNested(``)))
	if len(changes) != 1 || !strings.Contains(changes[0], "C: removed") {
		t.Errorf("got %q, want only the removal of C", changes)
	}
}

// A name that only the second release has must stay too.
func TestEveryReleaseCounts(t *testing.T) {
	dir, releases := module(t, `type T int`, ``), ""
	requireError(t, checkReleases(dir), "lists no release")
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
	for _, source := range []string{`type T int`, `type T int; const C = 1`} {
		write(t, dir, "a/a.go", "package a\n"+source)
		git("add", ".")
		git("commit", "-m", "release")
		releases += git("rev-parse", "HEAD")
	}
	write(t, dir, releasesFile, releases)
	requireError(t, checkReleases(dir), "")
	write(t, dir, "a/a.go", "package a\ntype T int")
	requireError(t, checkReleases(dir), "C: removed")
	write(t, dir, "a/a.go", "package a\ntype T int; const C, D = 1, 2")
	requireError(t, checkReleases(dir), "")
	write(t, dir, releasesFile, strings.Repeat("1", 40))
	requireError(t, checkReleases(dir), "git fetch --unshallow")
}

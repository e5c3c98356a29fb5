//go:build integration && nightly

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/Masterminds/semver/v3"
)

// Every form is valid in its ecosystem, and the ecosystem's own tool sorts a project's history in order.
func TestVersionForms(t *testing.T) {
	var debian, python []string
	var previous *semver.Version
	for _, c := range []struct {
		base                   string
		exact                  bool
		semver, debian, python string
	}{
		{"v1.2.9", true, "1.2.9", "1.2.9", "1.2.9"},
		{"", false, "1.2.10-0.20260102030405-012345678901", "1.2.10~0.20260102030405.012345678901", "1.2.10.dev20260102030405+g012345678901"},
		{"v1.2.10-alpha.1", true, "1.2.10-alpha.1", "1.2.10~alpha.1", "1.2.10a1"},
		{"v1.2.10-beta.0", true, "1.2.10-beta.0", "1.2.10~beta.0", "1.2.10b0"},
		{"v1.2.10-rc.9", true, "1.2.10-rc.9", "1.2.10~rc.9", "1.2.10rc9"},
		{"v1.2.10-rc.9", false, "1.2.10-rc.9.0.20260102030405-012345678901", "1.2.10~rc.9.0.20260102030405.012345678901", "1.2.10rc10.dev20260102030405+g012345678901"},
		{"v1.2.10-rc.10", true, "1.2.10-rc.10", "1.2.10~rc.10", "1.2.10rc10"},
		{"v1.2.10", true, "1.2.10", "1.2.10", "1.2.10"},
	} {
		source, _, _ := strings.Cut(c.semver, "-")
		v := newVersion(source, c.base, c.exact, strings.Repeat("0123456789", 4), time.Date(2026, 1, 2, 4, 4, 5, 0, time.FixedZone("", 3600)))
		if v.semver != c.semver || v.debian() != c.debian || v.python != c.python {
			t.Errorf("got %s, %s and %s, want %+v", v.semver, v.debian(), v.python, c)
		}
		parsed, err := semver.StrictNewVersion(v.semver)
		if err != nil || previous != nil && !previous.LessThan(parsed) {
			t.Fatalf("%s does not follow %v: %v", v.semver, previous, err)
		}
		previous, debian, python = parsed, append(debian, v.debian()), append(python, v.python)
	}
	interpreter := needTools(t)
	for i := range debian[1:] {
		must(t, ".", "dpkg", "--compare-versions", debian[i], "lt", debian[i+1])
	}
	must(t, ".", interpreter, append([]string{"-c", `import sys, packaging.version as p
v = sys.argv[1:]
assert [str(x) for x in sorted(map(p.Version, reversed(v)))] == v`}, python...)...)
}

// Packages of a working tree sort among each other, after those of the releases' "make deb", and among release builds.
func TestVersionOfWorkingTree(t *testing.T) {
	need(t, "dpkg")
	at := func(day int) time.Time { return time.Date(2027, 1, day, 0, 0, 0, 0, time.UTC) }
	described := func(as string, day int) string { return describedAsDebian("1.2.3", as, at(day)) }
	versions := []string{
		"0~1798280732.374427d", "0.0.0~20261229000000.e2bd03d7", "1.2.2",
		described("fffffff", 1), newVersion("1.2.3", "", false, "aaaaaaaaaaaa", at(2)).debian(),
		described("0000000-dirty", 3), described("vendor/x_y", 4),
		described("v1.2.3-rc.1", 5), described("v1.2.3", 6), described("v1.2.3-4-gabcdef0", 7),
	}
	for i, v := range versions[1:] {
		must(t, ".", "dpkg", "--validate-version", v)
		must(t, ".", "dpkg", "--compare-versions", versions[i], "lt", v)
	}
}

func TestVersionOfCheckout(t *testing.T) {
	dir, source := t.TempDir(), "1.2.3"
	expect := func(pattern string) {
		t.Helper()
		v, err := versionOf(t.Context(), dir, source)
		got := v.tag()
		if err != nil {
			got = err.Error()
		}
		match(t, got, pattern)
	}
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, "file"), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("GIT_CEILING_DIRECTORIES", filepath.Dir(dir))
	expect("built from a git clone")
	write("1")
	commitAll(t, dir)
	expect(`^v1\.2\.3-0\.\d{14}-[0-9a-f]{12}$`)
	for _, step := range [][2]string{
		{"nightly", `^v1\.2\.3-0\.`},
		{"v1.9", `tag v1\.9 does not match`},
		{"v2.0.0", `tag v2\.0\.0 does not match .*: use v1\.2\.3,`},
		{"v1.2.3-rc.1", `^v1\.2\.3-rc\.1$`},
		{"v1.2.3", `^v1\.2\.3$`},
	} {
		must(t, dir, "git", "tag", step[0])
		expect(step[1])
	}
	write("2")
	expect("commit or revert the changes to:\nfile")
	commitAll(t, dir)
	expect(`v1\.2\.3 is already released`)
	source = "1.2.4"
	expect(`^v1\.2\.4-0\.\d{14}-[0-9a-f]{12}$`)
}

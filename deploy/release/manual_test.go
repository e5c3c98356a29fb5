//go:build integration && nightly

package main

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	code    = regexp.MustCompile("(?s)```.*?```|`[^`]*`")
	anyLink = regexp.MustCompile(`(?m)(?:\]\(|^\[[^\]]+\]: *|\b(?:href|src)=")([^)#"\s]+)`)
)

// checkLinks checks that every relative link of a packaged manual leads to a file in it.
func checkLinks(t *testing.T, manual fs.FS) {
	t.Helper()
	relative := 0
	err := fs.WalkDir(manual, ".", func(page string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(page, ".md") {
			return err
		}
		text, err := fs.ReadFile(manual, page)
		for _, m := range anyLink.FindAllStringSubmatch(code.ReplaceAllString(string(text), ""), -1) {
			if strings.Contains(m[1], ":") {
				continue
			}
			relative++
			if _, err := fs.Stat(manual, path.Join(path.Dir(page), m[1])); err != nil {
				t.Errorf("%s links to %s, which is not packaged", page, m[1])
			}
		}
		return err
	})
	if err != nil || relative < 100 {
		t.Errorf("found %d relative links, error %v", relative, err)
	}
}

func TestManualPathsExist(t *testing.T) {
	for _, name := range manualPaths {
		if _, err := os.Stat(filepath.Join(checkout, name)); err != nil {
			t.Error(err)
		}
	}
}

func TestManualLinksToTheSourceThatItLacks(t *testing.T) {
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{
		"README.md": "", "docs/a_test.go": "", "fsm/fsm.go": "", "wire/PROTOCOL.md": "",
		"docs/guide.md": "[a](../README.md#x) [b](../wire) [c](../fsm/fsm.go#L1) [d](a_test.go) [e](#x) [f](https://a.example) `f[i](x)` [g](../docs)",
	})
	a, err := (&tree{dir: dir, commit: "abc"}).manual(t.Context())
	if want := []string{"README.md", "docs/guide.md", "wire/PROTOCOL.md"}; err != nil || !slices.Equal(a.names(), want) {
		t.Fatalf("got %v and the error %v, want %v", a.names(), err, want)
	}
	want := "[a](../README.md#x) [b](@/tree/abc/wire) [c](@/blob/abc/fsm/fsm.go#L1) [d](@/blob/abc/docs/a_test.go) " +
		"[e](#x) [f](https://a.example) `f[i](x)` [g](@/tree/abc/docs)"
	if got := strings.ReplaceAll(string(a["docs/guide.md"].data), repository, "@"); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestManualOmitsUntrackedFiles(t *testing.T) {
	need(t, "git")
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"README.md": "", "docs/install.md": ""})
	must(t, dir, "sh", "-ec", "git init -q; git add .; rm docs/install.md")
	writeFiles(t, dir, map[string]string{"deploy/compose/certs/n1-key.pem": ""})
	if a, err := (&tree{dir: dir}).manual(t.Context()); err != nil || !slices.Equal(a.names(), []string{"README.md"}) {
		t.Errorf("got %v and the error %v, want only the README", a.names(), err)
	}
}

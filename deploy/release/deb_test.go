//go:build integration && nightly && linux

package main

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/buildinfo"
)

// makeDeb builds the working tree's package for all tests, and extracts it to the directory "root" beside it.
var makeDeb = sync.OnceValues(func() (string, error) {
	bin := filepath.Join(sharedDir, "holdfast")
	_, err := run(context.Background(), checkout, nil, "sh", "-ec",
		`umask 077; make --old-file=build deb BIN="$0"; dpkg-deb --extract "$0.deb" "$1/root"`, bin, sharedDir)
	return bin + ".deb", err
})

func debianPackage(t *testing.T) string {
	t.Helper()
	need(t, "dpkg-deb")
	deb, err := makeDeb()
	if err != nil {
		t.Fatal(err)
	}
	return deb
}

// packaged returns the path of a file of the extracted package.
func packaged(t *testing.T, name string) string {
	t.Helper()
	return filepath.Join(filepath.Dir(debianPackage(t)), "root", name)
}

func TestDebianPackage(t *testing.T) {
	t.Parallel()
	deb, program := debianPackage(t), packaged(t, "usr/bin/holdfast")
	version := must(t, ".", "dpkg-deb", "--field", deb, "Version")
	must(t, ".", "dpkg", "--validate-version", version)
	described := must(t, ".", "git", "describe", "--tags", "--exclude=client/*", "--always", "--dirty")
	if source := "v" + buildinfo.Version; !strings.HasPrefix(described, source) { // the commit is not tagged
		described = source + "+" + must(t, ".", "git", "describe", "--always", "--dirty", "--exclude=*")
	}
	match(t, must(t, ".", program, "version"), regexp.QuoteMeta("holdfast "+described+","))
	match(t, version, regexp.QuoteMeta(must(t, ".", "git", "rev-parse", "--short", "HEAD"))+`|^\d+\.\d+\.\d+(~\w+\.\d+)?(-dirty)?$`)
	for line := range strings.Lines(must(t, ".", "dpkg-deb", "--contents", deb)) {
		match(t, line, `^(-rw-r--r--|[-d]rwxr-xr-x) 0/0 `)
	}
	checkLinks(t, os.DirFS(packaged(t, debDocs)))
	checkNotices(t, read(t, packaged(t, debDocs+noticesFile)), program)
	checkNotices(t, read(t, packaged(t, debDocs+"copyright")), program)
	match(t, read(t, packaged(t, debDocs+"monitoring/alerts.yaml")), "alert: Holdfast")
}

func TestManPage(t *testing.T) {
	t.Parallel()
	need(t, "man", "groff")
	page := must(t, packaged(t, "usr/share/man"), "sh", "-c", `LC_ALL=C.UTF-8 MANWIDTH=80 man --warnings -M "$PWD" holdfast 2>&1`)
	match(t, page, `(?s)^HOLDFAST\(1\).*holdfast serve.*--data-dir.*EXIT STATUS`)
	// A flag or path that is hyphenated can be neither found nor pasted.
	if line := regexp.MustCompile(`(?m)^(troff|an\.tmac|man):.*|.*\x{2010}$`).FindString(page); line != "" {
		t.Errorf("a warning or a hyphenated word: %s", line)
	}
}

// Each shell finds its completion in the directory that Debian's build of it searches.
func TestCompletions(t *testing.T) {
	t.Parallel()
	need(t, "bash", "zsh", "fish")
	share := packaged(t, "usr/share")
	env := []string{"PATH=" + packaged(t, "usr/bin") + ":" + os.Getenv("PATH"), "XDG_DATA_DIRS=" + share, "HOME=" + t.TempDir()}
	for shell, script := range map[string]string{
		"bash": `. /usr/share/bash-completion/bash_completion; _completion_loader holdfast
			COMP_LINE='holdfast snaps' COMP_POINT=14 COMP_WORDS=(holdfast snaps) COMP_CWORD=1
			__start_holdfast; echo "${COMPREPLY[@]}"`,
		"zsh": `fpath=($XDG_DATA_DIRS/zsh/vendor-completions $fpath); autoload compinit; compinit -u -D
			_describe() { print -l $completions }; words=(holdfast snaps) CURRENT=2; $_comps[holdfast]`,
		"fish": `complete -C 'holdfast snaps'`,
	} {
		if out, err := run(t.Context(), ".", env, shell, "-c", script); err != nil || !strings.HasPrefix(out, "snapshot") {
			t.Errorf("%s completes \"holdfast snaps\" to %q, error %v", shell, out, err)
		}
	}
}

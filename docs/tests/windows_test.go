package tests

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

func TestInstallationCommandsNeedNoUnixShell(t *testing.T) {
	faults := map[string]*regexp.Regexp{
		"PowerShell splits a -D argument at a dot, so quote it": regexp.MustCompile("mvn [^`\n]* -D(file=|pomFile=|[^\\s`]*\\.)"),
		"npm does not expand a wildcard, so name the file":      regexp.MustCompile("npm install [^`\n]*\\*"),
	}
	for _, page := range files(t, ".md") {
		for remedy, fault := range faults {
			for _, command := range fault.FindAllString(read(t, page), -1) {
				t.Errorf("%s: %s: %s", page, command, remedy)
			}
		}
	}
}

// Git for Windows sets core.autocrlf by default, and a script with CRLF does not run.
func TestAutocrlfChangesNoFile(t *testing.T) {
	dir := t.TempDir()
	git := func(args ...string) string {
		t.Helper()
		cmd := exec.Command("git", append([]string{"-C", dir, "-c", "core.autocrlf=true"}, args...)...)
		cmd.Env = []string{"GIT_CONFIG_NOSYSTEM=1"} // and no GIT_DIR, which a hook would pass on
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("git %s: %v:\n%s", args, err, out)
		}
		return string(out)
	}

	contents := map[string]string{
		".gitattributes": read(t, ".gitattributes"),
		"script":         "#!/bin/sh\ntrue\n",
		"binary":         "\x00\r\n\n",
	}
	for name, content := range contents {
		err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600)
		if err != nil {
			t.Fatal(err)
		}
	}
	git("init")
	git("add", ".")

	for name, want := range contents {
		got := git("cat-file", "--filters", ":"+name)
		if got != want {
			t.Errorf("%s is checked out as %q, want %q", name, got, want)
		}
	}
}

//go:build integration && nightly

package main

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/buildinfo"
)

// An application gets the Go adapters from a tagged repository, where their replace directives do not apply.
func TestGoGet(t *testing.T) {
	t.Parallel()
	origin := copyCheckout(t)
	v := version{semver: buildinfo.Version}
	moduleTag := "client/gocronlock/" + v.tag()
	must(t, origin, "git", "tag", v.tag())
	match(t, fmt.Sprint(checkModuleTag(t.Context(), origin, v)), "run git tag "+moduleTag)
	must(t, origin, "git", "tag", moduleTag)
	if err := checkModuleTag(t.Context(), origin, v); err != nil {
		t.Fatal(err)
	}

	app := t.TempDir()
	writeFiles(t, app, map[string]string{
		"go.mod":         "module app\n",
		"gocron/main.go": read(t, filepath.Join(origin, "client/examples/gocron/main.go")),
		"shards/main.go": read(t, filepath.Join(origin, "client/examples/shards/main.go")),
	})
	module := strings.TrimPrefix(repository, "https://")
	cache, proxy, _ := strings.Cut(must(t, app, "go", "env", "GOMODCACHE", "GOPROXY"), "\n")
	env := []string{
		// git reads the copy in place of the public repository.
		"GOPRIVATE=" + module, "GIT_ALLOW_PROTOCOL=file", "GIT_CONFIG_COUNT=1",
		"GIT_CONFIG_KEY_0=url.file://" + origin + ".insteadOf", "GIT_CONFIG_VALUE_0=" + repository,
		// The user's module cache supplies the dependencies, but must not record this copy as the release.
		"GOMODCACHE=" + t.TempDir(), "GOPROXY=file://" + cache + "/cache/download," + proxy,
		"GOSUMDB=off", "GOFLAGS=-modcacherw -trimpath",
	}
	const script = `go get "$0/client/gocronlock"; go mod tidy; go build ./...; cat go.sum`
	sums, err := run(t.Context(), app, env, "sh", "-ec", script, module)
	if err != nil {
		t.Fatal(err)
	}
	match(t, sums, "/gocronlock "+v.tag()+" ")
	if strings.Contains(sums, "hashicorp") {
		t.Errorf("the adapters bring in the server's dependencies:\n%s", sums)
	}
}

// The first commands in the adapter's README must work before any release is published.
func TestGocronFromAClone(t *testing.T) {
	t.Parallel()
	clone, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	readme := read(t, filepath.Join(clone, "client/gocronlock/README.md"))
	install := regexp.MustCompile("```sh\n([^`]*)").FindStringSubmatch(readme)[1]

	app := t.TempDir()
	writeFiles(t, app, map[string]string{"main.go": read(t, filepath.Join(clone, "client/examples/gocron/main.go"))})
	// Neither a proxy nor git may supply the module.
	env := []string{"GOPRIVATE=" + strings.TrimPrefix(repository, "https://"), "GIT_ALLOW_PROTOCOL=file", "GOSUMDB=off"}
	script := strings.ReplaceAll(install, "$HOME/holdfast", clone) + "go build"
	if _, err := run(t.Context(), app, env, "sh", "-ec", script); err != nil {
		t.Fatal(err)
	}
}

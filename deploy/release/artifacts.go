package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

const commandPackage = "github.com/holdfast-lock/holdfast/cmd/holdfast/command"

// goEnv overrides the user's Go settings that would change a binary.
func goEnv(goos, goarch string) []string {
	return []string{
		"GOOS=" + goos, "GOARCH=" + goarch, "GOAMD64=v1", "GOARM64=v8.0",
		"CGO_ENABLED=0", "GOFIPS140=off", "GOWORK=off", "GOFLAGS=-buildvcs=false",
	}
}

func (r *release) sourceDateEpoch() string {
	return fmt.Sprint("SOURCE_DATE_EPOCH=", r.version.time.Unix())
}

// programs builds an archive for each platform, and for Linux also a Debian package of the same binary.
func (r *release) programs(ctx context.Context) error {
	for _, platform := range r.platforms {
		fmt.Println("compiling for", platform)
		goos, goarch, _ := strings.Cut(platform, "/")
		binary := filepath.Join(r.work, goos+"-"+goarch)
		ldflags := fmt.Sprintf("-s -w -X %[1]s.version=%s -X %[1]s.revision=%[3]s", commandPackage, r.version.tag(), r.version.commit)
		if _, err := run(ctx, r.source, goEnv(goos, goarch), r.goTool,
			"build", "-tags", "hashicorpmetrics", "-trimpath", "-ldflags", ldflags, "-o", binary, "./cmd/holdfast"); err != nil {
			return err
		}
		contents := []string{"README.md", "docs", "deploy/monitoring"}
		if goos == "linux" {
			contents = append(contents, "deploy/systemd")
			if err := r.debianPackage(ctx, binary, goarch); err != nil {
				return err
			}
		}
		if err := r.programArchive(fmt.Sprintf("holdfast_%s_%s_%s", r.version.semver, goos, goarch), binary, contents); err != nil {
			return err
		}
	}
	return nil
}

func (r *release) programArchive(name, binary string, contents []string) error {
	a := archive{}
	err := a.add(name+"/holdfast", binary)
	for _, path := range contents {
		err = errors.Join(err, a.add(name+"/"+path, filepath.Join(r.source, path)))
	}
	if err != nil {
		return err
	}
	for path := range a {
		if strings.HasSuffix(path, ".go") || strings.Contains(path, "/testdata/") { // the manual's tests
			delete(a, path)
		}
	}
	return a.write(filepath.Join(r.out, name+".tar.gz"), r.version.time)
}

// debianPackage names the file after the SemVer form, because some download sites rename files with a
// tilde, which would invalidate SHA256SUMS.
func (r *release) debianPackage(ctx context.Context, binary, goarch string) error {
	deploy, packer := filepath.Join(r.source, "deploy"), filepath.Join(r.work, "debian")
	if _, err := run(ctx, deploy, goEnv("", ""), r.goTool, "build", "-trimpath", "-o", packer, "./debian"); err != nil {
		return err
	}
	file := filepath.Join(r.out, fmt.Sprintf("holdfast_%s_%s.deb", r.version.semver, goarch))
	_, err := run(ctx, deploy, []string{"GOARCH=" + goarch, "BINARY=" + binary, r.sourceDateEpoch()}, packer, r.version.debian(), file)
	return err
}

func (r *release) chart(context.Context) error {
	dir := filepath.Join(r.source, "deploy/helm/holdfast")
	a := archive{}
	if err := errors.Join(
		stamp(filepath.Join(dir, "Chart.yaml"), "version: ", r.version.semver),
		stamp(filepath.Join(dir, "Chart.yaml"), "appVersion: ", r.version.tag()),
		a.add("holdfast", dir),
	); err != nil {
		return err
	}
	return a.write(filepath.Join(r.out, "holdfast-chart-"+r.version.semver+".tgz"), r.version.time)
}

func (r *release) pythonPackages(ctx context.Context) error {
	dir := filepath.Join(r.source, "client/python")
	if err := stamp(filepath.Join(dir, "pyproject.toml"), "version = ", r.version.python); err != nil {
		return err
	}
	if _, err := run(ctx, dir, []string{r.sourceDateEpoch()}, r.python, "-m", "build", "--no-isolation", "--outdir", r.out); err != nil {
		return err
	}
	// setuptools applies SOURCE_DATE_EPOCH to the wheel, but not to the sdist.
	sdist := filepath.Join(r.out, "holdfast-"+r.version.python+".tar.gz")
	a, err := readArchive(sdist)
	if err != nil {
		return err
	}
	return a.write(sdist, r.version.time)
}

// npmPackage relies on "npm pack", which fixes the times and owners itself.
func (r *release) npmPackage(ctx context.Context) error {
	dir := filepath.Join(r.source, "client/typescript")
	if err := stamp(filepath.Join(dir, "package.json"), `  "version": `, r.version.semver); err != nil {
		return err
	}
	_, err := run(ctx, dir, nil, "npm", "pack", "--offline", "--no-update-notifier", "--ignore-scripts=false",
		"--cache", filepath.Join(r.work, "npm"), "--pack-destination", r.out)
	return err
}

// stamp replaces the value on the one line of file that starts with key. A quoted string is valid in
// YAML, TOML and JSON alike.
func stamp(file, key, value string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	line := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(key) + `[^\s,]+`)
	if n := len(line.FindAll(text, -1)); n != 1 {
		return fmt.Errorf("stamp the version into %s: %d lines start with %q, want 1", filepath.Base(file), n, key)
	}
	return os.WriteFile(file, line.ReplaceAllLiteral(text, fmt.Appendf(nil, "%s%q", key, value)), 0o644)
}

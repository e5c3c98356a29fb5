package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/holdfast-lock/holdfast/internal/buildinfo"
)

func (r *release) sourceDateEpoch() string {
	return fmt.Sprint("SOURCE_DATE_EPOCH=", r.version.time.Unix())
}

// programs builds an archive for each platform, and for Linux also a Debian package of the same binary.
func (r *release) programs(ctx context.Context) error {
	t := &tree{goTool: r.goTool, dir: r.source, work: r.work, version: r.version.tag(), commit: r.version.commit, time: r.version.time}
	for _, platform := range r.platforms {
		fmt.Println("compiling for", platform)
		files, err := t.distribution(ctx, platform)
		if err != nil {
			return err
		}
		goos, goarch, _ := strings.Cut(platform, "/")
		name := fmt.Sprintf("holdfast_%s_%s_%s", r.version.semver, goos, goarch)
		a := archive{}
		a.include(name+"/", files)
		err = a.write(filepath.Join(r.out, name+".tar.gz"), t.time)
		if err == nil && goos == "linux" {
			// The name has the SemVer form, because some download sites rename files with a tilde, which
			// would invalidate SHA256SUMS.
			file := filepath.Join(r.out, fmt.Sprintf("holdfast_%s_%s.deb", r.version.semver, goarch))
			err = t.writeDeb(file, r.version.debian(), goarch, files)
		}
		if err != nil {
			return err
		}
	}
	return nil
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
	if err := r.pythonPackage(ctx, "client/python", "client"); err != nil {
		return err
	}
	return r.pythonPackage(ctx, "client/python/adapters/tooz", "tooz")
}

// pythonPackage builds the wheel and the sdist of holdfast-NAME.
func (r *release) pythonPackage(ctx context.Context, project, name string) error {
	dir := filepath.Join(r.source, project)
	if err := stamp(filepath.Join(dir, "pyproject.toml"), "version = ", r.version.python); err != nil {
		return err
	}
	if _, err := run(ctx, dir, []string{r.sourceDateEpoch()}, r.python, "-m", "build", "--no-isolation", "--outdir", r.out); err != nil {
		return err
	}
	// setuptools applies SOURCE_DATE_EPOCH to the wheel, but not to the sdist.
	// Its name has an underscore or, with an older setuptools, a hyphen.
	sdists, err := fs.Glob(os.DirFS(r.out), "holdfast?"+name+"-*.tar.gz")
	if err != nil || len(sdists) != 1 {
		return fmt.Errorf("want one sdist of holdfast-%s in %s, found %q", name, r.out, sdists)
	}
	sdist := filepath.Join(r.out, sdists[0])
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

// javaPackages builds the jar, its sources, Javadoc and POM. Maven gives the members of each archive the commit's time.
func (r *release) javaPackages(ctx context.Context) error {
	dir, name := filepath.Join(r.source, "client/java"), "holdfast-client-"+r.version.semver
	pom, err := os.ReadFile(filepath.Join(dir, "pom.xml"))
	if err != nil {
		return err
	}
	pom = r.stampPOM(pom)
	if err := errors.Join(
		os.WriteFile(filepath.Join(dir, "pom.xml"), pom, 0o644),
		os.WriteFile(filepath.Join(r.out, name+".pom"), pom, 0o644),
	); err != nil {
		return err
	}
	if _, err := run(ctx, dir, []string{r.sourceDateEpoch(), "TZ=UTC"}, "./mvn-debian", "--quiet", "-Dmaven.test.skip",
		fmt.Sprint("-Dproject.build.outputTimestamp=", r.version.time.Unix()), "package"); err != nil {
		return err
	}
	_, err = run(ctx, filepath.Join(dir, "target"), nil, "cp", name+".jar", name+"-sources.jar", name+"-javadoc.jar", r.out)
	return err
}

// javaAdapters packs the adapters as a Maven project. Their jars cannot be built offline, because Debian has
// neither framework.
func (r *release) javaAdapters(context.Context) error {
	name := "holdfast-java-adapters-" + r.version.semver
	a := archive{}
	if err := a.add(name, filepath.Join(r.source, "client/java/adapters")); err != nil {
		return err
	}
	for file, m := range a {
		if filepath.Base(file) == "pom.xml" {
			a[file] = member{data: r.stampPOM(m.data)}
		}
	}
	return a.write(filepath.Join(r.out, name+".tar.gz"), r.version.time)
}

// stampPOM replaces the version of the project or of its parent, which comes before those of the dependencies.
func (r *release) stampPOM(pom []byte) []byte {
	return bytes.Replace(pom, []byte("<version>"+buildinfo.Version), []byte("<version>"+r.version.semver), 1)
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

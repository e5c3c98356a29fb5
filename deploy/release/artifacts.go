package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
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
	python, err := run(ctx, r.source, []string{"PYTHON=" + r.python}, ".ci/venv", "client/python/requirements/release.txt")
	if err != nil {
		return err
	}
	if err := r.pythonPackage(ctx, python, "client/python", "client"); err != nil {
		return err
	}
	return r.pythonPackage(ctx, python, "client/python/adapters/tooz", "tooz")
}

// pythonPackage builds the wheel and the sdist of holdfast-NAME, with the pinned setuptools of python.
func (r *release) pythonPackage(ctx context.Context, python, project, name string) error {
	dir := filepath.Join(r.source, project)
	if err := stamp(filepath.Join(dir, "pyproject.toml"), "version = ", r.version.python); err != nil {
		return err
	}
	if _, err := run(ctx, dir, []string{r.sourceDateEpoch()}, python, "-m", "build", "--no-isolation", "--outdir", r.out); err != nil {
		return err
	}

	// setuptools applies SOURCE_DATE_EPOCH to the wheel, but not to the sdist.
	sdist := filepath.Join(r.out, "holdfast_"+name+"-"+r.version.python+".tar.gz")
	a, err := readArchive(sdist)
	if err != nil {
		return err
	}
	return a.write(sdist, r.version.time)
}

// npmPackage relies on build.mjs to install the pinned compiler, and on "npm pack" to fix the times and owners.
func (r *release) npmPackage(ctx context.Context) error {
	dir := filepath.Join(r.source, "client/typescript")
	if err := stamp(filepath.Join(dir, "package.json"), `  "version": `, r.version.semver); err != nil {
		return err
	}
	if _, err := run(ctx, dir, nil, "node", "build.mjs"); err != nil {
		return err
	}

	// Only a clone needs these fields. Under strict-allow-scripts, npm refuses a file with a prepare script, and it
	// fetches the development dependencies of an unpacked one.
	if _, err := run(ctx, dir, nil, "npm", "pkg", "delete", "--no-update-notifier", "scripts", "devDependencies"); err != nil {
		return err
	}
	_, err := run(ctx, dir, nil, "npm", "pack", "--no-update-notifier", "--pack-destination", r.out)
	return err
}

// mavenProjects lists the released projects, with their directories in client/java and the suffixes of their jars.
var mavenProjects = []struct {
	name, dir string
	jars      []string
}{
	{"holdfast-client", ".", []string{".jar", "-sources.jar", "-javadoc.jar"}},
	{"holdfast-adapters", "adapters", nil}, // the parent of the adapters
	{"holdfast-shedlock", "adapters/shedlock", []string{".jar"}},
	{"holdfast-spring-integration", "adapters/spring-integration", []string{".jar"}},
}

// javaPackages builds the jars and POMs of the client and its adapters, and packs the adapters' source as a Maven project.
// Maven gives the members of each jar the commit's time.
func (r *release) javaPackages(ctx context.Context) error {
	root := filepath.Join(r.source, "client/java")
	for _, p := range mavenProjects {
		if err := r.stampPOM(filepath.Join(root, p.dir, "pom.xml")); err != nil {
			return err
		}
	}

	// Pack the source before Maven writes its output there.
	name := "holdfast-java-adapters-" + r.version.semver
	source := archive{}
	if err := source.add(name, filepath.Join(root, "adapters")); err != nil {
		return err
	}
	if err := source.write(filepath.Join(r.out, name+".tar.gz"), r.version.time); err != nil {
		return err
	}

	if _, err := run(ctx, root, []string{r.sourceDateEpoch(), "TZ=UTC"}, "mvn", "--batch-mode", "--quiet", "--file", "all.xml",
		"-Dmaven.test.skip", fmt.Sprint("-Dproject.build.outputTimestamp=", r.version.time.Unix()), "package"); err != nil {
		return err
	}

	var errs []error
	for _, p := range mavenProjects {
		dir := filepath.Join(root, p.dir)
		name := p.name + "-" + r.version.semver
		errs = append(errs, r.collect(filepath.Join(dir, "pom.xml"), name+".pom"))
		for _, suffix := range p.jars {
			errs = append(errs, r.collect(filepath.Join(dir, "target", name+suffix), name+suffix))
		}
	}
	return errors.Join(errs...)
}

// collect copies a file into the release.
func (r *release) collect(file, name string) error {
	data, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(r.out, name), data, 0o644)
}

// stampPOM replaces the version of the project or of its parent, which comes before those of the dependencies.
func (r *release) stampPOM(file string) error {
	pom, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	pom = bytes.Replace(pom, []byte("<version>"+buildinfo.Version), []byte("<version>"+r.version.semver), 1)
	return os.WriteFile(file, pom, 0o644)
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

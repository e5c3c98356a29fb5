// Command release packages holdfast. The Makefile runs it.
//
//	release all          every release artifact of the current commit, in bin/release
//	release deb FILE     the Debian package of the working tree
//	release image NAME   the container image of the working tree
//	release manual DIR   the packaged manual of the working tree, in a new directory
//
// Release artifacts depend only on the commit, the release tags and the versions of Go, Python, Node.js and the JDK.
// To keep it so, the source pins the build tools, every step works on an export of the commit in a temporary
// directory, under a fixed umask, and every archive member gets a fixed time and owner. The version is stamped
// into the export, never into the checkout.
//
// A release tag must agree with the source's version, which is 1.2.3 in this table. An untagged commit gets a
// pseudo-version that sorts between the previous release and the next. The binary reports SemVer with a leading v.
//
//	commit        chart, npm, Maven   Debian              Python
//	untagged      1.2.3-0.TIME-HASH   1.2.3~0.TIME.HASH   1.2.3.devTIME+gHASH
//	v1.2.3-rc.1   1.2.3-rc.1          1.2.3~rc.1          1.2.3rc1
//	v1.2.3        1.2.3               1.2.3               1.2.3
//
// The third-party notices come from the packages that each binary links; a module without a license file is an
// error. In the packaged manual, links to files outside manualPaths lead to the repository at the same commit.
package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"github.com/holdfast-lock/holdfast/internal/buildinfo"
)

var allPlatforms = []string{"linux/amd64", "linux/arm64", "darwin/amd64", "darwin/arm64"}

// release is one run of the build.
type release struct {
	goTool    string
	python    string
	platforms []string
	version   version

	work   string // temporary directory
	source string // export of the commit, inside work
	out    string // where the artifacts are collected
}

func main() {
	root := flag.String("root", "..", "the checkout")
	goTool := flag.String("go", "go", "the go command")
	python := flag.String("python", "python3", "the Python interpreter")
	platforms := flag.String("platforms", "", "the platforms of all (default every supported one)")
	arch := flag.String("arch", runtime.GOARCH, "the architecture of deb and image")
	described := flag.String("version", "dev", "the version of deb and image, as \"git describe\" prints it")
	flag.Parse()
	syscall.Umask(0o022)

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	var err error
	switch what, target := flag.Arg(0), flag.Arg(1); {
	case what == "all" && flag.NArg() == 1:
		r := &release{goTool: *goTool, python: *python}
		if err = r.prepare(ctx, *root, *platforms); err == nil {
			err = r.build(ctx, *root)
		}
	case what == "deb" && flag.NArg() == 2:
		err = withWorkingTree(ctx, *goTool, *root, *described, func(t *tree) error { return t.deb(ctx, *arch, target) })
	case what == "image" && flag.NArg() == 2:
		err = withWorkingTree(ctx, *goTool, *root, *described, func(t *tree) error { return t.image(ctx, *arch, target) })
	case what == "manual" && flag.NArg() == 2:
		err = withWorkingTree(ctx, *goTool, *root, *described, func(t *tree) error { return t.writeManual(ctx, target) })
	default:
		err = errors.New("usage: release [flags] all | deb FILE | image NAME | manual DIR")
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

// prepare checks everything that can be checked before the slow steps.
func (r *release) prepare(ctx context.Context, root, platforms string) (err error) {
	if r.platforms, err = parsePlatforms(platforms); err != nil {
		return err
	}
	if err := checkTools(ctx, r.python); err != nil {
		return err
	}
	r.version, err = versionOf(ctx, root, buildinfo.Version)
	if err != nil {
		return err
	}
	return checkModuleTag(ctx, root, r.version)
}

func parsePlatforms(list string) ([]string, error) {
	platforms := strings.Fields(strings.ReplaceAll(list, ",", " "))
	if len(platforms) == 0 {
		return allPlatforms, nil
	}
	for _, p := range platforms {
		if !slices.Contains(allPlatforms, p) {
			return nil, fmt.Errorf("unsupported platform %q: choose from %s", p, strings.Join(allPlatforms, ", "))
		}
	}
	return platforms, nil
}

// checkTools returns an error that lists every missing tool.
func checkTools(ctx context.Context, python string) error {
	var missing []string
	for _, tool := range [][2]string{
		{"git", "git"}, {"tar", "tar"}, {"node", "Node.js 26"}, {"npm", "npm"}, {"javac", "JDK 25"}, {"mvn", "Maven 3.10"},
	} {
		if _, err := exec.LookPath(tool[0]); err != nil {
			missing = append(missing, tool[1])
		}
	}
	if exec.CommandContext(ctx, python, "-c", "import tomllib, ensurepip").Run() != nil {
		missing = append(missing, "Python 3.15 with venv; PYTHON=path selects the interpreter")
	}
	if len(missing) > 0 {
		return fmt.Errorf("install the missing tools:\n  %s", strings.Join(missing, "\n  "))
	}
	return nil
}

// build replaces bin/release only when every artifact has been built.
func (r *release) build(ctx context.Context, root string) (err error) {
	final, err := filepath.Abs(filepath.Join(root, "bin", "release"))
	if err != nil {
		return err
	}
	if r.work, err = os.MkdirTemp("", "holdfast-release-"); err != nil {
		return err
	}
	r.source, r.out = filepath.Join(r.work, "source"), final+".partial"
	defer func() { err = errors.Join(err, os.RemoveAll(r.work), os.RemoveAll(r.out)) }()
	if err := errors.Join(os.RemoveAll(r.out), os.MkdirAll(r.out, 0o755), os.Mkdir(r.source, 0o755)); err != nil {
		return err
	}

	fmt.Println("building", r.version.tag())
	for _, step := range []func(context.Context) error{
		func(ctx context.Context) error { return r.export(ctx, root) },
		r.chart, r.pythonPackages, r.npmPackage, r.javaPackages, r.programs,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	sums, err := writeChecksums(r.out)
	if err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(final), os.Rename(r.out, final)); err != nil {
		return err
	}
	fmt.Printf("%swrote these files and SHA256SUMS to %s\n", sums, final)
	return nil
}

// export extracts the commit into r.source, overriding the git settings that would change its files.
func (r *release) export(ctx context.Context, root string) error {
	file := filepath.Join(r.work, "source.tar")
	_, err := run(ctx, root, nil, "git", "-c", "core.autocrlf=false", "-c", "tar.umask=022", "archive", "-o", file, r.version.commit)
	if err == nil {
		_, err = run(ctx, r.source, nil, "tar", "-xf", file)
	}
	return err
}

// writeChecksums writes SHA256SUMS for the files in dir, and returns its contents.
func writeChecksums(dir string) ([]byte, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var sums []byte
	for _, e := range entries {
		data, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			return nil, err
		}
		sums = fmt.Appendf(sums, "%x  %s\n", sha256.Sum256(data), e.Name())
	}
	return sums, os.WriteFile(filepath.Join(dir, "SHA256SUMS"), sums, 0o644)
}

// run runs a command in dir with additional environment variables, and returns its standard output.
func run(ctx context.Context, dir string, env []string, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), env...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w\n%s%s", name, strings.Join(args, " "), err, out, bytes.TrimSpace(stderr.Bytes()))
	}
	return strings.TrimSpace(string(out)), nil
}

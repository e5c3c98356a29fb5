package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"
)

const (
	commandPackage = "github.com/holdfast-lock/holdfast/cmd/holdfast/internal/command"
	hostPlatform   = runtime.GOOS + "/" + runtime.GOARCH
)

// The files of a distribution beside the manual. Each completion has the name that its shell looks for.
const (
	programFile    = "holdfast"
	noticesFile    = "THIRD-PARTY-NOTICES.txt"
	manFile        = "man/holdfast.1"
	bashCompletion = "completions/holdfast.bash"
	zshCompletion  = "completions/_holdfast"
	fishCompletion = "completions/holdfast.fish"
)

// printed lists the files that the program prints, with its arguments.
var printed = map[string][]string{
	manFile:        {"docs", "--man"},
	bashCompletion: {"completion", "bash"},
	zshCompletion:  {"completion", "zsh"},
	fishCompletion: {"completion", "fish"},
}

// tree is the source of a build: a working tree, or the export of a commit.
type tree struct {
	goTool  string
	dir     string
	work    string // temporary directory
	version string // what the binary reports
	commit  string // empty if unknown
	time    time.Time
}

// withWorkingTree calls build with the working tree at root, which need not be a git checkout.
func withWorkingTree(ctx context.Context, goTool, root, version string, build func(*tree) error) (err error) {
	t := &tree{goTool: goTool, dir: root, version: version, time: time.Now().Truncate(time.Second)}
	if t.isCheckout() {
		head, err := run(ctx, root, nil, "git", "log", "-1", "--no-show-signature", "--format=%H %ct")
		if err != nil {
			return err
		}
		commit, seconds, _ := strings.Cut(head, " ")
		unix, err := strconv.ParseInt(seconds, 10, 64)
		if err != nil {
			return fmt.Errorf("read the commit time: %w", err)
		}
		t.commit, t.time = commit, time.Unix(unix, 0)
	}
	if t.work, err = os.MkdirTemp("", "holdfast-package-"); err != nil {
		return err
	}
	return errors.Join(build(t), os.RemoveAll(t.work))
}

func (t *tree) isCheckout() bool {
	_, err := os.Stat(filepath.Join(t.dir, ".git"))
	return err == nil
}

// goCommand runs a go command on the program. It overrides the user's Go settings that would change a binary.
// The flags are the Makefile's, so all builds for one platform share the build cache.
func (t *tree) goCommand(ctx context.Context, platform, verb string, args ...string) (string, error) {
	goos, goarch, _ := strings.Cut(platform, "/")
	env := []string{
		"GOOS=" + goos, "GOARCH=" + goarch, "GOAMD64=v1", "GOARM64=v8.0",
		"CGO_ENABLED=0", "GOFIPS140=off", "GOWORK=off", "GOFLAGS=-buildvcs=false",
	}
	args = append([]string{verb, "-tags", "hashicorpmetrics", "-trimpath"}, args...)
	return run(ctx, t.dir, env, t.goTool, append(args, "./cmd/holdfast")...)
}

// compile returns the path of the binary for a platform, which it builds on the first call.
func (t *tree) compile(ctx context.Context, platform string) (string, error) {
	binary := filepath.Join(t.work, platform, programFile)
	if _, err := os.Stat(binary); err == nil {
		return binary, nil
	}
	ldflags := fmt.Sprintf("-s -w -X %[1]s.version=%s -X %[1]s.revision=%[3]s", commandPackage, t.version, t.commit)
	_, err := t.goCommand(ctx, platform, "build", "-ldflags", ldflags, "-o", binary)
	return binary, err
}

// program returns the binary for a platform, with the notices that must accompany it.
func (t *tree) program(ctx context.Context, platform string) (archive, error) {
	binary, err := t.compile(ctx, platform)
	if err != nil {
		return nil, err
	}
	notices, err := t.notices(ctx, platform)
	if err != nil {
		return nil, err
	}
	a := archive{noticesFile: {data: notices}}
	return a, a.add(programFile, binary)
}

// distribution returns the contents of a platform's archive, from which the Debian package is made too.
func (t *tree) distribution(ctx context.Context, platform string) (archive, error) {
	a, err := t.program(ctx, platform)
	if err != nil {
		return nil, err
	}
	host, err := t.compile(ctx, hostPlatform)
	if err != nil {
		return nil, err
	}
	for name, args := range printed {
		text, err := run(ctx, t.work, nil, host, args...)
		if err != nil {
			return nil, err
		}
		a[name] = member{data: []byte(text + "\n")}
	}
	manual, err := t.manual(ctx)
	a.include("", manual)
	return a, err
}

// image builds the container image.
func (t *tree) image(ctx context.Context, arch, name string) error {
	if _, err := exec.LookPath("docker"); err != nil {
		return errors.New("docker is missing: install Docker to build the image")
	}
	files, err := t.program(ctx, "linux/"+arch)
	if err != nil {
		return err
	}
	dir := filepath.Join(t.work, "image")
	if err := errors.Join(
		os.MkdirAll(filepath.Join(dir, "data"), 0o755),
		os.WriteFile(filepath.Join(dir, programFile), files[programFile].data, 0o755),
		os.WriteFile(filepath.Join(dir, noticesFile), files[noticesFile].data, 0o644),
	); err != nil {
		return err
	}
	id, err := t.buildImage(ctx, dir, arch, name)
	if err == nil {
		fmt.Println("built", name, id)
	}
	return err
}

// buildImage builds the Dockerfile with dir as its context, and returns the image's ID. The build only copies files, so it
// needs no cache. With the cache, the legacy builder fails if another image of the same files is removed meanwhile.
func (t *tree) buildImage(ctx context.Context, dir, arch, name string) (string, error) {
	return run(ctx, t.dir, nil, "docker", "build", "-q", "--no-cache", "--platform", "linux/"+arch, "-t", name, "-f", "deploy/docker/Dockerfile", dir)
}

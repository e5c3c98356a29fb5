package clustertest

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

const (
	modulePath  = "github.com/holdfast-lock/holdfast"
	mainPackage = modulePath + "/cmd/holdfast"

	// binaryVariable names a binary of the working tree, built with the tags in testTags.
	binaryVariable = "HOLDFAST_TEST_BINARY"
	testTags       = "hashicorpmetrics,faults"

	// maxUnused is how long a build stays in the cache after the last test process that used it has started.
	maxUnused = 4 * 24 * time.Hour
	// maxBuilds bounds the cache, since every edit of the source adds a build.
	maxBuilds = 64
)

// The working tree without and with the race detector. The race detector needs cgo.
var (
	plain = sync.OnceValues(func() (string, error) {
		if path := os.Getenv(binaryVariable); path != "" {
			return givenBinary(path)
		}
		return buildTree("CGO_ENABLED=0")
	})
	withRace = sync.OnceValues(func() (string, error) { return buildTree("CGO_ENABLED=1", "-race") })
)

// Main runs a package's tests. Call it from TestMain.
func Main(m *testing.M) int { return m.Run() }

// Binary returns the path of the holdfast program: $HOLDFAST_TEST_BINARY if that is set, and otherwise a
// build of the working tree. All test processes share that build, so do not write to its directory.
func Binary(t testing.TB) string {
	t.Helper()
	return binary(t, false)
}

// binary is Binary, built with the race detector if raced is set and the test itself uses it.
func binary(t testing.TB, raced bool) string {
	t.Helper()
	path, err := plain() // also for commands; building it on first use would count against that test's timeouts
	if err == nil && raced && raceDetector {
		path, err = withRace()
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// givenBinary checks the value of binaryVariable. Tests run in many directories, and put the binary's own on PATH.
func givenBinary(path string) (string, error) {
	if !filepath.IsAbs(path) || filepath.Base(path) != "holdfast" {
		return "", fmt.Errorf("%s=%s: want the absolute path of a file named holdfast", binaryVariable, path)
	}
	if _, err := exec.LookPath(path); err != nil {
		return "", fmt.Errorf("%s: %w; build it with the tags %s, or unset the variable", binaryVariable, err, testTags)
	}
	return path, nil
}

// moduleRoot is the directory of the root module, also for a test in a nested one.
var moduleRoot = sync.OnceValues(func() (string, error) {
	return runIn(".", "go", "list", "-m", "-f", "{{.Dir}}", modulePath)
})

// buildTree builds the working tree unless it is cached. The key consists of Go's build IDs of all the
// program's packages, which cover their sources, the flags and the toolchain.
func buildTree(cgo string, flags ...string) (string, error) {
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	goTool := func(verb string, args ...string) (string, error) {
		return runIn(root, "env", slices.Concat([]string{cgo, "go", verb, "-tags", testTags, "-buildvcs=false"}, flags, args)...)
	}
	ids, err := goTool("list", "-deps", "-export", "-f", "{{.BuildID}}", mainPackage)
	if err != nil {
		return "", err
	}
	dir, err := cached(fmt.Sprintf("tree-%.12x", sha256.Sum256([]byte(ids))), func(dir string) error {
		_, err := goTool("build", "-ldflags", "-w", "-o", filepath.Join(dir, "holdfast"), mainPackage)
		return err
	})
	return filepath.Join(dir, "holdfast"), err
}

// cached returns the directory for key in the user's cache, and has build fill it if it does not exist.
// A lock makes other processes wait for that build, and the directory appears only when it is complete.
func cached(key string, build func(dir string) error) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = os.TempDir()
	}
	cache = filepath.Join(cache, "holdfast-test")
	entry := filepath.Join(cache, key)
	if err := os.MkdirAll(entry, 0o755); err != nil {
		return "", err
	}
	lock, err := os.Open(entry)
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", entry, err)
	}
	done, partial := filepath.Join(entry, "done"), filepath.Join(entry, "partial")
	if _, err := os.Stat(done); err == nil {
		return done, os.Chtimes(entry, time.Time{}, time.Now())
	}
	if err := errors.Join(os.RemoveAll(partial), os.Mkdir(partial, 0o755)); err != nil {
		return "", err
	}
	trimCache(cache)
	if err := build(partial); err != nil {
		return "", err
	}
	return done, os.Rename(partial, done)
}

// trimCache removes the least recently used builds. A failure only costs disk space.
func trimCache(cache string) {
	entries, _ := os.ReadDir(cache)
	var builds []os.FileInfo
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			builds = append(builds, info)
		}
	}
	slices.SortFunc(builds, func(a, b os.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	for i, b := range builds {
		if i >= maxBuilds || time.Since(b.ModTime()) > maxUnused {
			_ = os.RemoveAll(filepath.Join(cache, b.Name()))
		}
	}
}

// runIn runs a command in dir and returns its output.
func runIn(dir, name string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

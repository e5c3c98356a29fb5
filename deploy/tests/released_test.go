//go:build integration

package tests

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"
)

// version is a container image and the deployment files that were shipped with it.
type version struct {
	image string
	dir   string // its deploy directory
}

func currentVersion(t *testing.T) version {
	t.Helper()
	return version{image: needImage(t), dir: "."}
}

// releasedVersion builds the last release from the git history.
func releasedVersion(t *testing.T) version {
	t.Helper()
	image := needImage(t) + "-" + filepath.Base(t.Name())
	dir := t.TempDir()
	script := fmt.Sprintf(`git -C .. archive %s | tar -x -C "$0"
		cd "$0"
		mkdir -p image/data
		touch image/THIRD-PARTY-NOTICES.txt
		CGO_ENABLED=0 GOOS=linux go build -tags hashicorpmetrics -o image/holdfast ./cmd/holdfast`, lastRelease(t))
	shell(t, script, dir)
	docker(t, "build", "--no-cache", "-t", image, "-f", dir+"/deploy/docker/Dockerfile", dir+"/image")
	t.Cleanup(func() { docker(t, "rmi", image) })
	return version{image: image, dir: dir + "/deploy"}
}

// shell runs a script that must succeed. Its arguments start with $0.
func shell(t testing.TB, script string, args ...string) {
	t.Helper()
	cmd := exec.Command("sh", append([]string{"-ec", script}, args...)...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

//go:build integration && nightly && linux

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

func needDocker(t *testing.T) {
	t.Helper()
	if _, err := run(t.Context(), ".", nil, "docker", "version"); err != nil {
		t.Skip(err)
	}
}

// A build fails if it takes a step from the cache, and the image that the step belongs to is removed meanwhile.
func TestImagesShareNoStep(t *testing.T) {
	t.Parallel()
	needDocker(t)
	dir := t.TempDir()
	must(t, dir, "sh", "-ec", `mkdir data; touch "$@"`, "sh", programFile, noticesFile)

	var ids []string
	for i := range 2 {
		name := fmt.Sprintf("holdfast-test-%d-steps-%d", os.Getpid(), i)
		id, err := (&tree{dir: checkout}).buildImage(t.Context(), dir, runtime.GOARCH, name)
		if err != nil {
			t.Fatal(err)
		}
		defer must(t, dir, "docker", "rmi", name)
		ids = append(ids, id)
	}
	if ids[0] == ids[1] {
		t.Errorf("both builds have yielded %s", ids[0])
	}
}

// The tests of package deploy run clusters from the image.
func TestImageCarriesNotices(t *testing.T) {
	t.Parallel()
	needDocker(t)
	dir := t.TempDir()
	must(t, dir, "sh", "-ec", `
		umask 077
		make -C "$0" --old-file=build image IMAGE="$1"
		trap 'docker rm --volumes "$1"; docker rmi "$1"' EXIT
		docker create --name "$1" --network none "$1"
		docker export "$1" | tar -xp holdfast "$2"`, checkout, fmt.Sprintf("holdfast-test-%d-notices", os.Getpid()), noticesFile)
	match(t, must(t, dir, "stat", "-c", "%a", "holdfast", noticesFile), "^755\n644$")
	checkNotices(t, read(t, filepath.Join(dir, noticesFile)), filepath.Join(dir, "holdfast"))
}

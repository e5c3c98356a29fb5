// Command apicheck guards the promised Go API of the repository in DIR.
//
//	apicheck [-update] DIR
//
// It fails if the API has changed incompatibly since the last release in .ci/releases, or if it differs from the listing
// in .ci/api.txt. With -update it rewrites that listing, provided that nothing is incompatible.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/exp/apidiff"
)

const (
	releasesFile = ".ci/releases"
	listingFile  = ".ci/api.txt"
)

func main() {
	update := flag.Bool("update", false, "rewrite "+listingFile)
	if flag.Parse(); flag.NArg() != 1 {
		fmt.Fprintln(os.Stderr, "usage: apicheck [-update] DIR")
		os.Exit(2)
	}
	err := checkLastRelease(flag.Arg(0))
	if err == nil {
		err = checkListing(flag.Arg(0), *update)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// checkLastRelease compares the working tree in root with the last release.
func checkLastRelease(root string) error {
	text, err := os.ReadFile(filepath.Join(root, releasesFile))
	if err != nil {
		return err
	}
	commits := regexp.MustCompile(`(?m)^\w+`).FindAllString(string(text), -1)
	if len(commits) == 0 {
		return errors.New(releasesFile + " lists no release")
	}

	now, err := load(root)
	if err != nil {
		return err
	}
	return checkRelease(root, commits[len(commits)-1], now)
}

func checkRelease(root, commit string, now *apidiff.Module) error {
	dir, err := os.MkdirTemp("", "apicheck-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	archive := filepath.Join(dir, "source.tar")
	if out, err := exec.Command("git", "-C", root, "archive", "-o", archive, commit).CombinedOutput(); err != nil {
		return fmt.Errorf("read release %.7s from the git history; use a full clone or run git fetch --unshallow: %w\n%s", commit, err, out)
	}
	if out, err := exec.Command("tar", "-xf", archive, "-C", dir).CombinedOutput(); err != nil {
		return fmt.Errorf("unpack release %.7s: %w\n%s", commit, err, out)
	}
	released, err := load(dir)
	if err != nil {
		return err
	}
	if changes := compare(released, now); len(changes) > 0 {
		return fmt.Errorf("incompatible changes of the Go API since release %.7s:\n  %s", commit, strings.Join(changes, "\n  "))
	}
	return nil
}

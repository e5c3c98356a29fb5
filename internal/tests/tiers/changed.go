package main

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// changedSince returns the tests that were added or changed since a commit, also in files that are not committed. A test
// that has only moved to another file or package is neither.
func changedSince(tests []test, commit string) ([]test, error) {
	// Only a file that has changed or gone can have had a test that is now different or elsewhere.
	modified, err := git("diff", "--name-only", "-z", "--no-renames", "--diff-filter=MD", commit, "--", "*_test.go")
	if err != nil {
		return nil, err
	}
	before, err := git("ls-tree", "-r", "--name-only", "-z", commit)
	if err != nil {
		return nil, err
	}

	isUnchanged := make(map[string]bool) // by file
	for file := range strings.SplitSeq(before, "\x00") {
		isUnchanged[file] = true
	}
	existed := make(map[string]bool) // by source
	for file := range strings.FieldsFuncSeq(modified, func(r rune) bool { return r == 0 }) {
		isUnchanged[file] = false
		source, err := git("show", commit+":"+file)
		if err != nil {
			return nil, err
		}
		old, err := testsIn(file, []byte(source))
		if err != nil {
			return nil, err
		}
		for _, t := range old {
			existed[t.source] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(tests), func(t test) bool { return isUnchanged[t.file] || existed[t.source] }), nil
}

func git(args ...string) (string, error) {
	cmd := exec.Command("git", args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w", strings.Join(args, " "), err)
	}
	return string(out), nil
}

package tests

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

var (
	reviewedRaft = regexp.MustCompile(`hashicorp/raft\s+v?(\d+\.\d+\.\d+)`)
	raftInGoMod  = regexp.MustCompile(`(?m)^\s*(?:require|replace)?\s*\(?\s*"?github\.com/hashicorp/raft"?\s+(.*)$`)
)

// checkRaftVersion requires a go.mod that selects exactly this version of hashicorp/raft, from its origin.
func checkRaftVersion(goMod, version string) error {
	lines := raftInGoMod.FindAllStringSubmatch(goMod, -1)
	if len(lines) == 0 {
		return fmt.Errorf("does not require hashicorp/raft %s", version)
	}
	for _, m := range lines {
		if rest, _, _ := strings.Cut(m[1], "//"); strings.TrimSpace(rest) != "v"+version {
			return fmt.Errorf("has %q, but the workarounds were reviewed for %s", strings.TrimSpace(m[0]), version)
		}
	}
	return nil
}

// The workarounds depend on raft's internals, which any new version may change.
func TestRaftVersionIsReviewed(t *testing.T) {
	page, err := os.ReadFile("../internals/raft-workarounds.md")
	if err != nil {
		t.Fatal(err)
	}
	reviewed := reviewedRaft.FindSubmatch(page)
	if reviewed == nil {
		t.Fatalf("raft-workarounds.md no longer matches %q", reviewedRaft)
	}
	goMod, err := os.ReadFile("../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	if err := checkRaftVersion(string(goMod), string(reviewed[1])); err != nil {
		t.Errorf("go.mod %v: review every row of docs/internals/raft-workarounds.md, then update its version", err)
	}
}

func TestCheckRaftVersion(t *testing.T) {
	const good = "require (\n\tgithub.com/hashicorp/raft v1.7.3 // pinned\n\tgithub.com/hashicorp/raft-wal v0.4.2\n)\n"
	if err := checkRaftVersion(good, "1.7.3"); err != nil {
		t.Error(err)
	}
	for _, bad := range []string{
		"require github.com/hashicorp/raft-wal v1.7.3\n",
		"require github.com/hashicorp/raft v1.7.30\n",
		good + "require github.com/hashicorp/raft v1.8.0\n",
		good + "replace github.com/hashicorp/raft => ../raft\n",
		good + "replace (\n\t\"github.com/hashicorp/raft\" v1.7.3 => example.com/raft v1.7.3\n)\n",
	} {
		if checkRaftVersion(bad, "1.7.3") == nil {
			t.Errorf("accepted:\n%s", bad)
		}
	}
}

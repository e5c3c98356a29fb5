package tests

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// reviewedLibraries has the modules on whose internals holdfast relies, each with the page that lists the assumptions.
var reviewedLibraries = map[string]string{
	"github.com/hashicorp/raft":           "docs/internals/raft-workarounds.md",
	"github.com/hashicorp/raft-wal":       "docs/internals/storage-libraries.md",
	"github.com/hashicorp/raft-boltdb/v2": "docs/internals/storage-libraries.md",
	"go.etcd.io/bbolt":                    "docs/internals/storage-libraries.md",
}

// checkVersion requires a go.mod that selects exactly this version of the module, from its origin.
func checkVersion(goMod, module, version string) error {
	inGoMod := regexp.MustCompile(`(?m)^\s*(?:require|replace)?\s*\(?\s*"?` + regexp.QuoteMeta(module) + `"?\s+(.*)$`)
	lines := inGoMod.FindAllStringSubmatch(goMod, -1)
	if len(lines) == 0 {
		return fmt.Errorf("does not require %s %s", module, version)
	}
	for _, m := range lines {
		if rest, _, _ := strings.Cut(m[1], "//"); strings.TrimSpace(rest) != "v"+version {
			return fmt.Errorf("has %q, but the reviewed version is %s", strings.TrimSpace(m[0]), version)
		}
	}
	return nil
}

// Any new version of a library may change its internals.
func TestLibraryVersionsAreReviewed(t *testing.T) {
	for module, page := range reviewedLibraries {
		name := strings.TrimPrefix(module, "github.com/")
		reviewed := matches(regexp.QuoteMeta(name)+`\s+v?(\d+\.\d+\.\d+)`, read(t, page))
		if len(reviewed) == 0 {
			t.Errorf("%s names no reviewed version: write it after %q", page, name)
			continue
		}
		if err := checkVersion(read(t, "go.mod"), module, reviewed[0]); err != nil {
			t.Errorf("go.mod %v: review every row for %s in %s, then update the version there", err, name, page)
		}
	}
}

func TestCheckVersion(t *testing.T) {
	const good = "require (\n\tMODULE v1.7.3 // pinned\n\tMODULE-other v0.4.2\n)\n"
	for module := range reviewedLibraries {
		check := func(goMod string) error {
			return checkVersion(strings.ReplaceAll(goMod, "MODULE", module), module, "1.7.3")
		}
		if err := check(good); err != nil {
			t.Error(err)
		}
		for _, bad := range []string{
			"require MODULE-other v1.7.3\n",
			"require MODULE v1.7.30\n",
			good + "require MODULE v1.8.0\n",
			good + "replace MODULE => ../fork\n",
			good + "replace (\n\t\"MODULE\" v1.7.3 => example.com/fork v1.7.3\n)\n",
		} {
			if check(bad) == nil {
				t.Errorf("accepted for %s:\n%s", module, bad)
			}
		}
	}
}

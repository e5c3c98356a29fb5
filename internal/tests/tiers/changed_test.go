//go:build integration

package main

import (
	"os"
	"os/exec"
	"slices"
	"testing"
)

func TestOnlyNewAndChangedTestsAreRepeated(t *testing.T) {
	t.Chdir(t.TempDir())
	const script = `git init -q
echo 'package p; func TestSame() {}; func TestChanged() {}' >a_test.go
echo 'package p; func TestMoved() {}' >b_test.go
echo 'package p; func TestUntouched() {}' >c_test.go
git add . && git -c user.name=test -c user.email=test@example.com commit -qm first
echo 'package p; func TestSame() {}; func TestChanged() { println() }' >a_test.go
mkdir inner && git mv b_test.go inner
echo 'package p; func TestUntracked() {}' >d_test.go`
	if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	tests, err := scan(os.DirFS("."))
	if err != nil {
		t.Fatal(err)
	}

	changed, err := changedSince(tests, "HEAD")
	var names []string
	for _, test := range changed {
		names = append(names, test.name)
	}
	if err != nil || !slices.Equal(names, []string{"TestChanged", "TestUntracked"}) {
		t.Errorf("got %v, %v", names, err)
	}
	if _, err := changedSince(tests, "misspelled"); err == nil {
		t.Error("an unknown commit is accepted")
	}
}

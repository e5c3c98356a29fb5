package client

import (
	"os/exec"
	"strings"
	"testing"
)

// "go mod tidy" in a program also records the modules that the tests of its imports need.
func TestTestsAddNoModules(t *testing.T) {
	const format = "{{with .Module}}{{if not .Main}}{{.Path}}{{end}}{{end}}"
	list := exec.Command("go", "list", "-test", "-deps", "-tags", "integration", "-f", format, ".", "./fence", "./shards")
	out, err := list.CombinedOutput()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, out)
	}
	for _, module := range strings.Fields(string(out)) {
		if module != "golang.org/x/sys" {
			t.Errorf("the client's tests add %s to its users' go.sum: move those tests to another package", module)
		}
	}
}

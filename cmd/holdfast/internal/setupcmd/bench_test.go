package setupcmd

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

func mustSetUp(tb testing.TB, dir string, flags ...string) {
	var out bytes.Buffer
	env := cli.New(nil, nil, &out, &out)
	root := cli.Assemble(env, new(cobra.Command), Commands(env)...)
	if result := cli.Execute(tb.Context(), env, root, append([]string{"setup", dir}, flags...)); result.Code != 0 {
		tb.Fatal(result.Text)
	}
}

func createWithClients(tb testing.TB, clients int) (dir string) {
	var names []string
	for i := range clients {
		names = append(names, fmt.Sprint("client-", i))
	}
	dir = filepath.Join(bubble.TempDir(tb), "prod")
	mustSetUp(tb, dir, "--cluster-name=prod", "--peers=n1=127.0.0.1", "--clients="+strings.Join(names, ","))
	return dir
}

// Allocations stand for the work, because they do not depend on the machine's load.
func TestWorkIsLinearInTheClients(t *testing.T) {
	allocations := func(clients int) float64 {
		return testing.AllocsPerRun(1, func() { mustSetUp(t, createWithClients(t, clients), "--revoke=all") })
	}
	if few, many := allocations(10), allocations(60); many > 7*few {
		t.Errorf("%v allocations for 10 clients, and %v for 60", few, many)
	}
}

func BenchmarkSetup(b *testing.B) {
	for _, clients := range []int{50, 500} {
		b.Run(fmt.Sprint("create/clients=", clients), func(b *testing.B) {
			for b.Loop() {
				createWithClients(b, clients)
			}
		})
		for name, flags := range map[string][]string{"unchanged": nil, "revoke-all": {"--revoke=all"}} {
			b.Run(fmt.Sprint(name, "/clients=", clients), func(b *testing.B) {
				dir := createWithClients(b, clients)
				for b.Loop() {
					mustSetUp(b, dir, flags...)
				}
			})
		}
	}
}

// The note about an edited file names only the first settings that differ.
func BenchmarkDifferences(b *testing.B) {
	for _, lines := range []int{100, 1000} {
		var edited strings.Builder
		for i := range lines {
			fmt.Fprintf(&edited, "setting-%d: 1\n", i)
		}
		b.Run(fmt.Sprint("lines=", lines), func(b *testing.B) {
			for b.Loop() {
				differences(parseAssignments(edited.String()), nil)
			}
		})
	}
}

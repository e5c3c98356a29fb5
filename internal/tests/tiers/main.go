// Command tiers finds the repository's Go tests, and runs those of one target of the Makefile. A test's tier comes from
// the build constraint of its file, and its target from that tier and its directory, so no list of names can lose a test.
//
//	tiers list                               print each test with its tier and its targets
//	tiers run TARGET [PATH...] -- COMMAND... run "go test", or another such command, on the target's tests under the paths
//	tiers stress [FLAG...]                   repeat the tests that have changed since a commit
//
// Run it in the root of the repository.
package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
)

func main() {
	if err := execute(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "tiers:", err)
		os.Exit(1)
	}
}

func execute(args []string) error {
	tests, err := scan(os.DirFS("."))
	if err != nil {
		return err
	}

	dash := slices.Index(args, "--")
	switch {
	case slices.Equal(args, []string{"list"}):
		for _, t := range tests {
			fmt.Printf("%s\t%s\t%s\t%s\n", t.dir(), t.name, t.tier, strings.Join(t.targets(), ","))
		}
		return nil
	case dash >= 2 && dash < len(args)-1 && args[0] == "run":
		return run(tests, args[1], args[2:dash], args[dash+1:])
	case len(args) > 0 && args[0] == "stress":
		return stress(tests, args[1:])
	}
	return errors.New("usage: tiers list | run TARGET [PATH...] -- COMMAND... | stress [FLAG...]")
}

// Command typecheck checks that packages of the module in DIR are valid Go on another platform.
//
//	typecheck [-tests] DIR GOOS/GOARCH PACKAGE...
//
// It works from source. "go build" and "go vet" would first compile the standard library and every dependency
// for that platform, which takes ten times as long.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"

	"golang.org/x/tools/go/packages"
)

func main() {
	tests := flag.Bool("tests", false, "also check the tests, including those with the integration tag")
	flag.Parse()
	if flag.NArg() < 3 {
		fmt.Fprintln(os.Stderr, "usage: typecheck [-tests] DIR GOOS/GOARCH PACKAGE...")
		os.Exit(2)
	}

	platform := flag.Arg(1)
	if err := check(flag.Arg(0), platform, *tests, flag.Args()[2:]...); err != nil {
		fmt.Fprintf(os.Stderr, "on %s:\n%v\n", platform, err)
		os.Exit(1)
	}
}

// check returns the errors in the packages and in all that they import.
func check(dir, platform string, tests bool, patterns ...string) error {
	tags := "hashicorpmetrics"
	if tests {
		tags += ",integration"
	}
	goos, goarch, _ := strings.Cut(platform, "/")
	pkgs, err := packages.Load(&packages.Config{
		Mode: packages.LoadAllSyntax, Dir: dir, Tests: tests, BuildFlags: []string{"-tags=" + tags},
		Env: append(os.Environ(), "GOOS="+goos, "GOARCH="+goarch, "CGO_ENABLED=0"),
	}, patterns...)
	if err != nil {
		return err
	}
	if len(pkgs) == 0 {
		return fmt.Errorf("no package matches %q", patterns)
	}
	var problems []error
	for pkg := range packages.Postorder(pkgs) {
		for _, problem := range pkg.Errors {
			problems = append(problems, problem)
		}
	}
	return errors.Join(problems...)
}

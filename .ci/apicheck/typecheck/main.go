// Command typecheck checks that packages of the module in DIR are valid Go on another platform.
//
//	typecheck DIR GOOS/GOARCH PACKAGE...
//
// It works from source. "go build" and "go vet" would first compile the standard library and every dependency
// for that platform, which takes ten times as long.
package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/tools/go/packages"
)

func main() {
	if len(os.Args) < 4 {
		fmt.Fprintln(os.Stderr, "usage: typecheck DIR GOOS/GOARCH PACKAGE...")
		os.Exit(2)
	}
	if err := check(os.Args[1], os.Args[2], os.Args[3:]...); err != nil {
		fmt.Fprintf(os.Stderr, "on %s:\n%v\n", os.Args[2], err)
		os.Exit(1)
	}
}

// check returns the errors in the packages and in all that they import.
func check(dir, platform string, patterns ...string) error {
	goos, goarch, _ := strings.Cut(platform, "/")
	pkgs, err := packages.Load(&packages.Config{
		Mode: packages.LoadAllSyntax, Dir: dir, BuildFlags: []string{"-tags=hashicorpmetrics"},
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

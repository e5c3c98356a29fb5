package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// run runs command once in each module that has tests of the target, even after a failure. Any paths narrow the choice.
func run(tests []test, target string, paths, command []string) error {
	byModule := make(map[string][]test)
	for _, t := range tests {
		isChosen := len(paths) == 0 || slices.ContainsFunc(paths, t.isIn)
		if isChosen && slices.Contains(t.targets(), target) {
			byModule[t.module] = append(byModule[t.module], t)
		}
	}
	if len(byModule) == 0 {
		return fmt.Errorf("%s has no tests %v: see the routes in internal/tests/tiers/targets.go", target, paths)
	}

	// The flags of the test binaries must follow the packages.
	end := slices.Index(command, "-args")
	if end < 0 {
		end = len(command)
	}

	var failures []error
	for _, module := range slices.Sorted(maps.Keys(byModule)) {
		cmd := exec.Command(command[0], slices.Concat(command[1:end], arguments(byModule[module]), command[end:])...)
		cmd.Dir = module
		cmd.Stdout = os.Stdout
		cmd.Stderr = os.Stderr
		if err := cmd.Run(); err != nil {
			failures = append(failures, fmt.Errorf("%s in the module %s: %w", target, module, err))
		}
	}
	return errors.Join(failures...)
}

// arguments returns the arguments with which "go test" runs these tests of one module.
func arguments(tests []test) []string {
	last := fast
	var names, packages []string
	for _, t := range tests {
		if slices.Index(tiers, t.tier) > slices.Index(tiers, last) {
			last = t.tier
		}
		names = append(names, t.name)
		packages = append(packages, t.pkg())
	}
	slices.Sort(names)
	slices.Sort(packages)

	args := []string{"-tags", strings.Join(last.tags(), ",")}
	// A tag also compiles the tests of the earlier tiers. Without a tag, the names would only keep Go from reusing any
	// cached result after a test has been added.
	if last != fast {
		args = append(args, "-run", "^("+strings.Join(slices.Compact(names), "|")+")$")
	}
	return append(args, slices.Compact(packages)...)
}

// pkg returns the test's package as the go command takes it in the test's module.
func (t test) pkg() string {
	if t.module == "." {
		return "./" + t.dir()
	}
	return "." + strings.TrimPrefix(t.dir(), t.module)
}

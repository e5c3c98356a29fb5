package main

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

// A tier is the last of the build tags that a test needs, or "fast" if it needs none.
type tier string

const (
	fast        tier = "fast"
	integration tier = "integration"
	nightly     tier = "nightly"
	kubernetes  tier = "kubernetes"
)

// tiers has the tiers in the order in which each adds its tag to those of the previous one.
var tiers = []tier{fast, integration, nightly, kubernetes}

// tags returns the build tags with which a tier's tests are compiled.
func (t tier) tags() []string {
	tags := []string{"hashicorpmetrics"}
	for _, next := range tiers[1 : slices.Index(tiers, t)+1] {
		tags = append(tags, string(next))
	}
	return tags
}

// A test is a function that "go test" runs: a test, a fuzz target with its seeds, or an example.
type test struct {
	file, name string
	source     string
	module     string // the directory of its go.mod
	tier       tier
	shortened  bool // its package leaves cases out under -short
}

func (t test) dir() string { return path.Dir(t.file) }

// ignoredDirs hold test data, or files that are not in the repository.
var ignoredDirs = []string{".git", "bin", "node_modules", "target", "testdata"}

// scan returns the tests of all modules. It fails if a test belongs to no tier.
func scan(root fs.FS) (tests []test, err error) {
	shortened := make(map[string]bool) // by directory
	err = fs.WalkDir(root, ".", func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains(ignoredDirs, entry.Name()):
			return fs.SkipDir
		case !strings.HasSuffix(file, "_test.go"):
			return nil
		}

		source, err := fs.ReadFile(root, file)
		if err != nil {
			return err
		}
		if callsShort.Match(source) {
			shortened[path.Dir(file)] = true
		}
		found, err := testsIn(file, source)
		if err != nil || len(found) == 0 {
			return err
		}

		tier, err := tierOf(file, source)
		for _, t := range found {
			t.tier = tier
			t.module = moduleOf(root, file)
			tests = append(tests, t)
		}
		return err
	})

	for i := range tests {
		tests[i].shortened = shortened[tests[i].dir()]
	}
	return tests, err
}

var (
	callsShort = regexp.MustCompile(`\btesting\.Short\(\)`)
	testName   = regexp.MustCompile(`^(Test|Fuzz|Example)($|[^a-z])`)
)

// testsIn returns the tests of one file, without their tier and module.
func testsIn(file string, source []byte) (tests []test, err error) {
	parsed, err := parser.ParseFile(token.NewFileSet(), file, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}

	for _, decl := range parsed.Decls {
		f, isFunc := decl.(*ast.FuncDecl)
		if isFunc && f.Recv == nil && testName.MatchString(f.Name.Name) && f.Name.Name != "TestMain" {
			text := source[f.Pos()-parsed.FileStart : f.End()-parsed.FileStart]
			tests = append(tests, test{file: file, name: f.Name.Name, source: string(text)})
		}
	}
	return tests, nil
}

// tierOf returns the first tier whose tags compile a file on Linux.
func tierOf(file string, source []byte) (tier, error) {
	candidates := tiers
	if path.Dir(file) == "client/conformance" {
		// The authors of other clients run the suite without a tag, so its files have none. Its TestMain runs no test
		// unless it has their adapter or the tag.
		candidates = tiers[1:]
	}

	for _, t := range candidates {
		context := build.Context{GOOS: "linux", GOARCH: "amd64", BuildTags: t.tags(), ReleaseTags: build.Default.ReleaseTags}
		context.OpenFile = func(string) (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(source)), nil }
		matches, err := context.MatchFile(path.Split(file))
		if matches || err != nil {
			return t, err
		}
	}
	return "", fmt.Errorf("%s: its tests belong to no tier: it must compile on Linux with the build tags %v", file, tiers[1:])
}

func moduleOf(root fs.FS, file string) string {
	dir := path.Dir(file)
	for dir != "." {
		if _, err := fs.Stat(root, path.Join(dir, "go.mod")); err == nil {
			break
		}
		dir = path.Dir(dir)
	}
	return dir
}

package tests

import (
	"go/parser"
	"go/token"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestLinksResolve(t *testing.T) {
	for _, page := range files(t, ".md") {
		for _, link := range links(read(t, page)) {
			file, anchor, _ := strings.Cut(link, "#")
			target := page
			if file != "" {
				target = path.Join(path.Dir(page), file)
			}
			if !exists(target) {
				t.Errorf("%s: link %s: %s does not exist", page, link, target)
			} else if anchor != "" && !slices.Contains(anchors(read(t, target)), anchor) {
				t.Errorf("%s: link %s: %s has no such heading", page, link, target)
			}
		}
	}
}

// foreignNames are identifiers of other projects that the manual cites.
var foreignNames = []string{
	"QuerySet",                                           // Django
	"time.Ticker",                                        // Go
	"KeepAliveLockProvider",                              // ShedLock
	"executeLocked", "heartBeatMillis", "OnRevokedEvent", // Spring Integration
}

// TestCitationsExist checks the make targets, tests, files, metrics and Go identifiers that the
// Markdown pages name, so that a rename cannot leave the manual behind.
func TestCitationsExist(t *testing.T) {
	var source strings.Builder
	for _, suffix := range []string{".go", ".py", ".ts", ".java", ".yaml", ".service"} {
		for _, name := range files(t, suffix) {
			source.WriteString(read(t, name))
		}
	}
	words := map[string]bool{}
	for _, word := range regexp.MustCompile(`\w+`).FindAllString(source.String(), -1) {
		words[word] = true
	}
	tests := matches(`(?m)^func ((?:Test|Fuzz|Benchmark)\w+)\(`, source.String())
	targets := makeTargets(t)
	metrics, goFiles := read(t, "docs/reference/metrics.md"), files(t, ".go")
	// Only names with an inner capital or a qualifier can be told from ordinary words.
	identifier := regexp.MustCompile(`^[A-Za-z]*[a-z][A-Z]\w*$|^[a-z]+\.[A-Z]\w*$|^[A-Z][a-z]\w*\.\w+$`)

	for _, page := range files(t, ".md") {
		text := read(t, page)
		spans := matches(inlineCode.String(), fencedCode.ReplaceAllString(text, ""))
		code := strings.Join(spans, "\n")
		for _, b := range codeBlocks(text, "sh", "console") {
			code += "\n" + b.code
		}
		check := func(kind string, names []string, ok func(string) bool) {
			for _, name := range names {
				if !ok(name) {
					t.Errorf("%s: %s %s does not exist", page, kind, name)
				}
			}
		}
		check("make target", matches(`(?m)^make ([a-z-]+)`, code), func(s string) bool { return slices.Contains(targets, s) })
		check("test", matches(`\b((?:Test|Fuzz|Benchmark)[A-Z]\w+)`, text), func(s string) bool {
			return slices.Contains(tests, s) || strings.Contains(text, "\nfunc "+s+"(") // an example
		})
		check("metric", matches(`\b(holdfast_[a-z_]+)`, code), func(s string) bool {
			isRoutine := strings.Contains(read(t, "docs/fencing/mariadb.sql"), "PROCEDURE "+s+"(")
			isWheel := s == "holdfast_client" || s == "holdfast_tooz"
			isLabel := s == "holdfast_cluster"
			return strings.Contains(metrics, "| `"+s+"` |") || isRoutine || isWheel || isLabel
		})
		check("path", matches(`(?m)(?:^|\s)(?:\./)?((?:client|cluster|cmd|deploy|docs|fsm|wire|\.ci)/[\w./-]*\w)`, code), func(s string) bool {
			project, _, _ := strings.Cut(s, "/target/") // Maven's output is not in a fresh clone
			return exists(project)
		})
		check("file", matches(`(?m)^(\w+\.go)$`, code), func(s string) bool {
			return slices.ContainsFunc(goFiles, func(f string) bool { return path.Base(f) == s })
		})
		check("identifier", spans, func(s string) bool {
			if !identifier.MatchString(s) || slices.Contains(foreignNames, s) {
				return true
			}
			return !slices.ContainsFunc(strings.Split(s, "."), func(w string) bool { return !words[w] })
		})
	}
}

// TestReferencesToPages checks that the pages named in comments, help texts, manifests and URLs exist.
func TestReferencesToPages(t *testing.T) {
	reference := regexp.MustCompile(`\b((?:client|cluster|cmd|deploy|docs|fsm|wire)/[\w/-]+\.md)(?:#([\w-]+))?`)
	for _, suffix := range []string{".go", ".yaml", ".json", ".service", "Makefile"} {
		for _, name := range files(t, suffix) {
			for _, m := range reference.FindAllStringSubmatch(read(t, name), -1) {
				if !exists(m[1]) || m[2] != "" && !slices.Contains(anchors(read(t, m[1])), m[2]) {
					t.Errorf("%s: %s does not exist", name, m[0])
				}
			}
		}
	}
}

// TestUnsupportedPackagesSaySo checks that a package's comment has the warning of compatibility.md if, and only if,
// that page counts the package among "all others".
func TestUnsupportedPackagesSaySo(t *testing.T) {
	const warning = "This package is not designed for other programs: do not build on it (see docs/compatibility.md)."
	_, table, _ := strings.Cut(read(t, "docs/compatibility.md"), "\n## Go packages\n")
	rows, _, found := strings.Cut(table, "\n| all others")
	if !found {
		t.Fatal(`docs/compatibility.md has no row for "all others" under "Go packages"`)
	}
	supported := matches(inlineCode.String(), rows)

	comments := map[string]string{} // by directory
	hasCode := map[string]bool{}
	for _, name := range files(t, ".go") {
		dir := path.Dir(name)
		hidden := slices.ContainsFunc(strings.Split(dir, "/"), func(s string) bool { return s == "internal" || s == "testdata" })
		if hidden || strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, read(t, name), parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		comments[dir] += file.Doc.Text()
		if file.Name.Name != "main" && len(file.Decls) > 0 {
			hasCode[dir] = true
		}
	}

	for dir := range hasCode {
		warns := strings.Contains(comments[dir], warning)
		listed := slices.Contains(supported, dir)
		switch {
		case listed && warns:
			t.Errorf("%s: docs/compatibility.md offers the package to other programs, but its comment warns against that", dir)
		case !listed && !warns:
			t.Errorf("%s: list the package in docs/compatibility.md, or add this line to its comment: %s", dir, warning)
		}
	}
}

// TestGoExamplesAreCopies checks that the manual's Go code is the code that examples_test.go runs. The first program and
// the recipe for gocron are tested in client/examples.
func TestGoExamplesAreCopies(t *testing.T) {
	source := read(t, "docs/tests/examples_test.go") + strings.ReplaceAll(read(t, "client/examples/once/main.go"), "\n\t", "\n")
	source += read(t, "client/examples/report/main.go")
	for _, page := range []string{"client/README.md", "docs/fencing.md"} {
		blocks := codeBlocks(read(t, page), "go")
		if len(blocks) == 0 {
			t.Errorf("%s has no Go example", page)
		}
		for _, b := range blocks {
			if !strings.Contains(source, b.code) {
				t.Errorf("%s: this example is not in examples_test.go:\n%s", page, b.code)
			}
		}
	}
}

func TestIntegrationsQuoteTheirExamples(t *testing.T) {
	source := read(t, "client/examples/gocron/main.go") + read(t, "client/examples/shards/main.go")
	pages := read(t, "client/gocronlock/README.md") + read(t, "client/shards/README.md")
	for _, b := range codeBlocks(pages, "go") {
		if !strings.Contains(strings.ReplaceAll(source, "\n\t", "\n"), b.code) {
			t.Errorf("this code is not in client/examples:\n%s", b.code)
		}
	}

	for _, name := range files(t, ".go") {
		if path.Dir(name) == "client/gocronlock" {
			source += read(t, name)
		}
	}
	messages := matches(`(?m) INFO (.*?)(?: \w+=\S+)*$`, pages)
	if len(messages) == 0 {
		t.Error("the pages show no output")
	}
	for _, message := range messages {
		if !strings.Contains(source, `Info("`+message+`"`) {
			t.Errorf("the examples do not log %q", message)
		}
	}
}

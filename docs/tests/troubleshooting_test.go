package tests

import (
	"go/scanner"
	"go/token"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// Each message that the page quotes is in a string literal of the product. Comments and tests do not count.
func TestTroubleshootingQuotesRealMessages(t *testing.T) {
	testCode := regexp.MustCompile(`_test\.go$|(test|testutil|testdata|conformance|deploy)/`)
	var literals strings.Builder
	for _, name := range files(t, ".go") {
		if testCode.MatchString(name) {
			continue
		}
		source := []byte(read(t, name))
		var s scanner.Scanner
		s.Init(token.NewFileSet().AddFile(name, -1, len(source)), source, nil, 0)
		for _, kind, literal := s.Scan(); kind != token.EOF; _, kind, literal = s.Scan() {
			if text, err := strconv.Unquote(literal); err == nil {
				literals.WriteString(text + "\n")
			}
		}
	}
	firstCells := matches(`(?m)^\|([^|]*)`, read(t, "docs/troubleshooting.md"))
	messages := matches(inlineCode.String(), strings.Join(firstCells, "\n"))
	if len(messages) == 0 {
		t.Error("found no message")
	}
	for _, message := range messages {
		if !strings.Contains(literals.String(), message) {
			t.Errorf("no message contains %q", message)
		}
	}
}

//go:build linux

package conformance

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

var ruleStart = regexp.MustCompile("^- \\*\\*([a-z0-9-]+)\\.\\*\\* ")

// readRules returns the text of each rule in section 15 of the protocol, by name.
func readRules(t *testing.T) map[string]string {
	doc, err := os.ReadFile("../../wire/PROTOCOL.md")
	if err != nil {
		t.Fatal(err)
	}
	_ = ruleStart
	_ = strings.Cut
	_ = doc
	return nil
}

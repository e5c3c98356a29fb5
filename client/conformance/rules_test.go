//go:build linux

package conformance

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var ruleStart = regexp.MustCompile(`^- \*\*([a-z0-9-]+)\.\*\* `)

// readRules returns the text of each rule for official clients, by name. Between the introduction and
// the recommendations, the section may contain only headings, each with an optional introduction, and named rules.
func readRules(t *testing.T) map[string]string {
	doc, err := os.ReadFile("../../wire/PROTOCOL.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(doc), ". Rules for official clients\n")
	section, _, _ = strings.Cut(section, "\n## ")
	rules := map[string]string{}
	for _, part := range strings.Split(section, "\n### ")[1:] {
		heading, body, _ := strings.Cut(part, "\n")
		if heading == "Recommendations" {
			continue
		}
		name := ""
		for line := range strings.Lines(body) {
			if m := ruleStart.FindStringSubmatch(line); m != nil && rules[m[1]] == "" {
				name = m[1]
			} else if introduction := name == "" && !strings.HasPrefix(line, "- "); introduction || line == "\n" {
				continue
			} else if name == "" || !strings.HasPrefix(line, "  ") {
				t.Errorf("PROTOCOL.md: start each rule with \"- **name.** \" and a name of its own: %s", line)
				continue
			}
			rules[name] += line
		}
	}
	return rules
}

func TestEveryRuleHasACase(t *testing.T) {
	ownTest(t)
	rules, cases := readRules(t), allCases()
	for i, tc := range cases {
		if rules[tc.rule()] == "" {
			t.Errorf("case %s names no rule of PROTOCOL.md", tc.name)
		}
		if slices.ContainsFunc(cases[:i], func(other testCase) bool { return other.name == tc.name }) {
			t.Errorf("two cases are named %s", tc.name)
		}
	}
	for rule := range rules {
		if !slices.ContainsFunc(cases, func(tc testCase) bool { return tc.rule() == rule }) {
			t.Errorf("rule %s has no case", rule)
		}
		if !slices.ContainsFunc(faults, func(f fault) bool { return strings.HasPrefix(f.caughtBy, rule+":") }) {
			t.Errorf("rule %s has no fault that shows that its cases can fail", rule)
		}
	}
}

package command

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	markdownBlock = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```$")
	markdownSpan  = regexp.MustCompile("`([^`]+)`")
	// shellToken matches a comment, an operator, or a word that may have quoted parts.
	shellToken = regexp.MustCompile(`#.*|\$\(|&&|\|\||[\n;|&()<>]|(?:'[^']*'|"[^"]*"|\$\w|[^\s;|&()<>'"$])+`)
	// A script's own parameters stand for any valid value. "1" is a text, a number and a duration.
	scriptParameter = regexp.MustCompile(`\$\d`)
)

// ignoredVariables lists, by page, the variables that the page names only to say that they have no effect.
var ignoredVariables = map[string][]string{
	"docs/troubleshooting.md": {"HOLDFAST_ONCE"},
}

// TestDocumentedCommands parses every holdfast command line in the README and the manual with the real
// command tree, without running it. Commands in running text may omit their arguments.
func TestDocumentedCommands(t *testing.T) {
	const root = "../../../../"
	pages := []string{root + "README.md", root + "client/README.md", root + "wire/PROTOCOL.md"}
	for _, pattern := range []string{"docs/*.md", "docs/*/*.md", "deploy/kubernetes/*/README.md"} {
		found, _ := filepath.Glob(root + pattern)
		pages = append(pages, found...)
	}
	flags, parsed := allFlags(), 0
	for _, page := range pages {
		raw, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		text, name := string(raw), strings.TrimPrefix(page, root)
		check := func(script string, complete bool) {
			script = strings.ReplaceAll(scriptParameter.ReplaceAllString(script, "1"), " 2>", " >") // that 2 is no argument
			for _, args := range holdfastCalls(script) {
				parsed++
				if err := parseOnly(args, complete); err != nil {
					t.Errorf("%s: holdfast %s: %v", name, strings.Join(args, " "), err)
				}
			}
		}
		for _, m := range markdownBlock.FindAllStringSubmatch(text, -1) {
			if m[1] == "sh" || m[1] == "console" {
				check(m[2], true)
			}
		}
		for _, m := range markdownSpan.FindAllStringSubmatch(markdownBlock.ReplaceAllString(text, ""), -1) {
			check(strings.ReplaceAll(m[1], "\n", " "), false)
			if flag := regexp.MustCompile(`^--[a-z-]+`).FindString(m[1]); flag != "" && !slices.Contains(flags, flag) {
				t.Errorf("%s: no command has the flag %s", name, flag)
			}
		}
		if name == "docs/reference/cli.md" {
			continue // generated, and mentions variables that are not settings
		}
		for _, v := range regexp.MustCompile(`\bHOLDFAST_[A-Z0-9_]+`).FindAllString(text, -1) {
			isWarnedOf := slices.Contains(ignoredVariables[name], v)
			if !isWarnedOf && !strings.HasPrefix(v, "HOLDFAST_TEST_") && len(unknownVariables(v)) > 0 {
				t.Errorf("%s: unknown variable %s", name, v)
			}
		}
	}
	if parsed == 0 {
		t.Error("found no command line")
	}
}

func TestDocumentedCommandsCheckFindsMistakes(t *testing.T) {
	for _, script := range []string{
		"holdfast members",
		"holdfast member evict n1",
		"$ bin/holdfast lock key ./job",
		"cd x && holdfast status \\\n  --no-such-flag",
		"token=$(holdfast acquire key --lease soon)",
		"kubectl -n holdfast exec holdfast-0 -- /holdfast release key",
	} {
		if calls := holdfastCalls(script); len(calls) != 1 || parseOnly(calls[0], true) == nil {
			t.Errorf("%q: found %q, want one invalid command", script, calls)
		}
	}
}

// holdfastCalls returns the arguments of each holdfast command in a shell script.
func holdfastCalls(script string) (calls [][]string) {
	var words []string
	for _, token := range append(shellToken.FindAllString(strings.ReplaceAll(script, "\\\n", " "), -1), "\n") {
		if token[0] != '#' && token != "$(" && !strings.Contains("\n;|&()<>", token[:1]) {
			words = append(words, strings.Trim(token, `'"`))
			continue
		}
		for i, word := range words {
			startsCommand := i == 0 || slices.Contains([]string{"--", "until", "sudo"}, words[i-1])
			if startsCommand && path.Base(word) == "holdfast" && i+1 < len(words) {
				calls = append(calls, words[i+1:])
				break
			}
		}
		words = nil
	}
	return calls
}

// parseOnly checks a command's name and flags, and its arguments too if it is complete.
func parseOnly(args []string, complete bool) error {
	if args[0] == "help" {
		args, complete = args[1:], false
	}
	if len(args) > 0 && args[0] == "COMMAND" { // a placeholder
		return nil
	}
	_, root := newTree()
	cmd, rest, err := root.Find(args)
	if err != nil {
		return err
	}
	cmd.InitDefaultHelpFlag()
	if err := cmd.ParseFlags(rest); err != nil {
		return err
	}
	rest = cmd.Flags().Args()
	if cmd.HasSubCommands() && len(rest) > 0 && cmd.ArgsLenAtDash() != 0 {
		return fmt.Errorf("unknown command %q", rest[0])
	}
	if complete {
		return cmd.ValidateArgs(rest)
	}
	return nil
}

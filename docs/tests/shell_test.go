package tests

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// An example is a piece of shell that a reader may copy.
type example struct{ source, code string }

var (
	takesLock   = regexp.MustCompile(`holdfast (lock|acquire) |curl (.|\\\n)*/acquire`)
	userProgram = regexp.MustCompile(`\./[\w.-]+`)
	// commandLine matches a command with arguments, as opposed to its name in a sentence.
	commandLine = regexp.MustCompile(`holdfast (lock .*-- |acquire \S+ -)|curl -.*/acquire`)
	helpExample = regexp.MustCompile(`(?m)^Examples?:\n((?: .*\n|\n )+)`)
)

// shellExamples returns the examples of all pages, of the help texts, which the generated reference contains,
// of the OpenAPI description and of the files in deploy.
func shellExamples(t *testing.T) (all []example) {
	for _, name := range files(t, "") {
		add := func(code ...string) {
			for _, c := range code {
				all = append(all, example{name, c})
			}
		}
		switch ext := path.Ext(name); {
		case name == "docs/reference/cli.md":
			add(matches(helpExample.String(), read(t, name))...)
		case ext == ".md":
			page := read(t, name)
			for _, b := range codeBlocks(page, "sh", "bash", "shell", "console", "text", "yaml", "") {
				if b.language == "console" {
					b.code = strings.Join(matches(`(?m)^\$ (?:bin/)?(.*\n)`, b.code), "")
				}
				add(b.code)
			}
			for _, span := range matches(inlineCode.String(), fencedCode.ReplaceAllString(page, "")) {
				if commandLine.MatchString(span) && userProgram.MatchString(span) {
					add(span)
				}
			}
		case ext != ".go" && (strings.HasPrefix(name, "deploy/") || path.Base(name) == "openapi.json"):
			add(slices.DeleteFunc(strings.Split(read(t, name), "\n\n"), func(p string) bool { return !commandLine.MatchString(p) })...)
		}
	}
	return all
}

const (
	guidePage     = "docs/guide.md"
	leasesPage    = "docs/leases.md"
	pipelinesPage = "docs/pipelines.md"
	primaryPage   = "docs/primary.md"
)

// commandPages have the recipes for "holdfast lock", apart from scheduled jobs.
var commandPages = []string{guidePage, leasesPage, pipelinesPage, primaryPage}

// The blocks of the tutorial depend on each other, so TestTutorial runs them.
const tutorial = "docs/tutorial.md"

// The blocks of this page log in to other hosts, so package clustertest runs them on hosts of its own.
const setupPage = "docs/setup.md"

// lockRecipes returns the examples that take a lock. A list of "holdfast lock" commands is one recipe for each.
func lockRecipes(t *testing.T) (all []example) {
	for _, e := range shellExamples(t) {
		lines := slices.Collect(strings.Lines(e.code))
		lines = slices.DeleteFunc(lines, func(line string) bool { return strings.HasPrefix(strings.TrimSpace(line), "#") })
		if slices.ContainsFunc(lines, func(line string) bool {
			return !strings.HasPrefix(strings.TrimSpace(line), "holdfast ") || strings.Contains(line, "holdfast acquire")
		}) {
			lines = []string{e.code}
		}
		for _, code := range lines {
			if takesLock.MatchString(code) && e.source != tutorial && e.source != setupPage {
				all = append(all, example{e.source, code})
			}
		}
	}
	return all
}

// hiddenFailure explains how a script can miss the failure of a command, or returns nil.
func hiddenFailure(script string) error {
	if line := regexp.MustCompile(`.*(&&|\|\|) +#.*`).FindString(script); line != "" {
		return fmt.Errorf("an interactive zsh runs the comment as a command, which ends the chain: %s", line)
	}

	const critical = `(holdfast (lock|acquire|keep|renew|snapshot save)|curl) `
	unquoted := regexp.MustCompile(`'[^'\n]*'|\s#.*`).ReplaceAllString(strings.ReplaceAll(script, "\\\n", " "), "")
	for line := range strings.Lines(unquoted) {
		for _, rule := range []struct{ applies, unless, why string }{
			{critical + `[^|]*\|[^|]`, `pipefail`, "a pipe hides the exit code"},
			{`\b(export|local|readonly|declare|echo) .*\$\(` + critical, `^$`, "the outer command hides the exit code"},
			{`\bcurl .*(/v1|\$api|\$url|-d )`, ` (-[a-zA-Z]*f|--fail)`, "curl needs -f"},
			{`\bcurl .*(\$api|\$url|/(acquire|renew|release|holders))`, ` (-[a-zA-Z]*L|--location)`, "curl needs -L"},
		} {
			if regexp.MustCompile(rule.applies).MatchString(line) && !regexp.MustCompile(rule.unless).MatchString(line) {
				return fmt.Errorf("%s: %s", rule.why, line)
			}
		}
	}
	return nil
}

func TestShellExamplesHideNoFailure(t *testing.T) {
	for _, e := range shellExamples(t) {
		if err := hiddenFailure(e.code); err != nil {
			t.Errorf("%s: %v", e.source, err)
		}
	}
	for _, script := range []string{
		"token=$(holdfast acquire k --lease 15s -o json | jq -er .token) || exit",
		"export token=$(holdfast acquire k --lease 15s -o token)",
		`echo "token=$(holdfast acquire k --lease 15s -o token)" >> out`,
		"holdfast snapshot save - | gzip > locks.tar.gz",
		"holdfast status && # must have a leader\n./job",
		"curl -f $api/acquire -d '{}' && ./job",
		"curl -L \\\n  http://n1/v1/renew -d '{}' && ./job",
	} {
		if hiddenFailure(script) == nil {
			t.Errorf("the check accepts %s", script)
		}
	}
}

// TestRecipesAreFound guards the search that TestRecipesNeedTheirLocks depends on.
func TestRecipesAreFound(t *testing.T) {
	found := map[string]bool{}
	for _, r := range lockRecipes(t) {
		if regexp.MustCompile(`\b(ssh|scp|kubectl) `).MatchString(r.code) {
			t.Errorf("%s: running this recipe would contact another host:\n%s", r.source, r.code)
		}
		found[r.source] = true
	}
	for _, page := range append([]string{"docs/reference/cli.md", "docs/reference/http-api.md"}, commandPages...) {
		if !found[page] {
			t.Errorf("%s: found no command that takes a lock", page)
		}
	}
}

// A plain push begins with the nodes. They would refuse a revoked client until its own push, and its jobs could lose their locks meanwhile.
func TestRevocationsPushClientsFirst(t *testing.T) {
	pages := read(t, "docs/certificates.md") + read(t, "docs/reference/setup.md")
	pushedNext := matches(`holdfast setup [^&\n]*--revoke [^&\n]*&&\s*prod\d?/cluster.sh push([^&\n]*)`, pages)
	if len(pushedNext) == 0 {
		t.Error("found no revocation")
	}
	for _, names := range pushedNext {
		if !strings.Contains(names, "reports") || strings.Contains(names, "n1") {
			t.Errorf("the first push after a revocation names %q, want only clients", names)
		}
	}
}

// A break with --now starts the next holder beside a live job. One without --token can, if it is repeated, end the
// grant of that next holder.
func TestPrintedBreaksAreSafe(t *testing.T) {
	command := regexp.MustCompile("holdfast break [^`\n]+")
	namesOnly := strings.NewReplacer("Usage: holdfast break", "", "`holdfast break --now`", "", `"holdfast break --now"`, "")
	harmless := regexp.MustCompile(`--dry-run|\.holdfast-once`) // no job runs under the marker of --once
	namesGrants := regexp.MustCompile(`--(token|identity|prefix) `)
	condition := regexp.MustCompile(`(?i)only (if|after|once) [^.]*(has|have) (stopped|ended)[^\n]*\s*$`)

	found := 0
	for _, name := range files(t, ".md") {
		page := namesOnly.Replace(read(t, name))
		for _, at := range command.FindAllStringIndex(page, -1) {
			found++
			before, line := page[:at[0]], page[at[0]:at[1]]
			leavesHolderTime := !strings.Contains(line, "--now") || condition.MatchString(before)
			isSafe := harmless.MatchString(line) || (leavesHolderTime && namesGrants.MatchString(line))
			if !isSafe {
				t.Errorf("%s: %q needs --token, and for --now the condition that the holder has stopped", name, line)
			}
		}
	}
	if found == 0 {
		t.Error("found no break")
	}
}

// The script of "holdfast setup" needs no environment, so a reader may have loaded none, or that of another cluster.
func TestExamplesWithTheScriptLoadTheirCredentialsFirst(t *testing.T) {
	needsCluster := regexp.MustCompile(`holdfast (status|member|leader|locks?|break|ping|snapshot (save|restore))\b`)
	for _, e := range shellExamples(t) {
		at := needsCluster.FindStringIndex(e.code)
		if at == nil || !strings.Contains(e.code, "/cluster.sh ") {
			continue
		}
		if !strings.Contains(e.code[:at[0]], "/holdfast.env") {
			t.Errorf("%s: %q comes before holdfast.env is loaded:\n%s", e.source, e.code[at[0]:at[1]], e.code)
		}
	}
}

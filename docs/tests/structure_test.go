package tests

import (
	"path"
	"regexp"
	"strings"
	"testing"
)

const compatibilityPage = "docs/compatibility.md"

// Only the compatibility page names releases, and it gives each one's commit once. The other pages describe
// the current version.
func TestReleasesAreNamedOnOnePage(t *testing.T) {
	compatibility := read(t, compatibilityPage)
	releases := regexp.MustCompile(`(?m)^\| (\d+\.\d+) \| ([0-9a-f]{7}) \|`).FindAllStringSubmatch(compatibility, -1)
	if len(releases) < 2 {
		t.Fatalf("%s lists %d releases, want at least 2", compatibilityPage, len(releases))
	}
	for _, release := range releases {
		number, commit := release[1], release[2]
		if n := strings.Count(compatibility, commit); n != 1 {
			t.Errorf("%s names commit %s %d times: call it %s outside the table", compatibilityPage, commit, n, number)
		}
		if !strings.Contains(compatibility, "\n### From "+number+"\n") {
			t.Errorf("%s has no upgrade notes for %s", compatibilityPage, number)
		}
		for _, page := range files(t, ".md") {
			if found := releaseMention(read(t, page), number, commit); found != "" && page != compatibilityPage {
				t.Errorf("%s mentions %q: move that to the upgrade notes in %s", page, found, compatibilityPage)
			}
		}
	}
}

// releaseMention returns the first place where prose names a release. A number is none if it is part of a longer
// one, or has a unit.
func releaseMention(page, number, commit string) string {
	prose := fencedCode.ReplaceAllString(page, "")
	prose = regexp.MustCompile(`[\d.]+\s*(%|(s|ms|µs|times)\b)|\d+(\.\d+){2,}`).ReplaceAllString(prose, "")
	return regexp.MustCompile(`.{0,20}(` + commit + `|\bv?` + regexp.QuoteMeta(number) + `\b).{0,20}`).FindString(prose)
}

func TestReleaseMention(t *testing.T) {
	for text, want := range map[string]bool{
		"needs 0.3 on all voters": true, "since v0.3.": true, "0.3's chart": true, "commit be9331a": true,
		"0.3 s": false, "0.3 %": false, "10.0.0.3": false, "0.37": false, "10.3": false,
	} {
		if got := releaseMention(text, "0.3", "be9331a"); (got != "") != want {
			t.Errorf("in %q it finds %q", text, got)
		}
	}
}

func TestCompatibilityPageIsForUsers(t *testing.T) {
	for _, name := range matches(`\b(Test[A-Z]\w+|testdata)\b`, read(t, compatibilityPage)) {
		t.Errorf("%s cites %s: rules and checks for contributors belong in docs/internals/changing-formats.md", compatibilityPage, name)
	}
}

// Each page of the manual has its own title, and no link calls a page by the title of another.
func TestTitlesIdentifyPages(t *testing.T) {
	pages := map[string]string{} // by lower-case title
	for _, page := range files(t, ".md") {
		if !strings.HasPrefix(page, "docs/") {
			continue
		}
		titles := matches(`(?m)^# (.*)$`, fencedCode.ReplaceAllString(read(t, page), ""))
		if len(titles) != 1 {
			t.Errorf("%s has the titles %q, want one", page, titles)
			continue
		}
		title := strings.ToLower(titles[0])
		for other, otherPage := range pages {
			if strings.HasSuffix(" "+title, " "+other) || strings.HasSuffix(" "+other, " "+title) {
				t.Errorf("the titles of %s and %s are too much alike: %q and %q", page, otherPage, title, other)
			}
		}
		pages[title] = page
	}
	link := regexp.MustCompile(`\[([^\]]+)\]\(([^)#:]+\.md)\)`)
	for _, page := range files(t, ".md") {
		for _, m := range link.FindAllStringSubmatch(read(t, page), -1) {
			named := pages[strings.ToLower(strings.Join(strings.Fields(m[1]), " "))]
			if target := path.Join(path.Dir(page), m[2]); named != "" && named != target {
				t.Errorf("%s: the link %s leads to %s, but that is the title of %s", page, m[0], target, named)
			}
		}
	}
}

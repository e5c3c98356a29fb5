package tests

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const releasedLinksFile = "docs/tests/testdata/released-links.txt"

// TestReleasedLinksResolve checks the pages and anchors that the last release refers to. Its alert rules, messages and
// manifests stay in use after the manual has changed.
func TestReleasedLinksResolve(t *testing.T) {
	for _, link := range releasedLinks(t) {
		page, anchor, _ := strings.Cut(link, "#")
		if !exists(page) {
			t.Errorf("the last release links to %s: keep that page, with a link to the new place", link)
		} else if anchor != "" && !slices.Contains(anchors(read(t, page)), anchor) {
			t.Errorf("the last release links to %s: keep that heading, or add <a name=%q></a>", link, anchor)
		}
	}
}

// TestAnchorsAreUsed keeps the anchors of moved sections from outliving the release that linked to them.
func TestAnchorsAreUsed(t *testing.T) {
	pages := files(t, ".md")
	used := releasedLinks(t)
	for _, page := range pages {
		for _, link := range links(read(t, page)) {
			if strings.HasPrefix(link, "#") {
				used = append(used, page+link)
			} else {
				used = append(used, path.Join(path.Dir(page), link))
			}
		}
	}

	for _, page := range pages {
		for _, anchor := range matches(declaredAnchor, read(t, page)) {
			if !slices.Contains(used, page+"#"+anchor) {
				t.Errorf("%s: neither a page nor the last release links to the anchor %q: delete it", page, anchor)
			}
		}
	}
}

// TestRunbookLinksAreListed keeps the list complete for the next release.
func TestRunbookLinksAreListed(t *testing.T) {
	listed := releasedLinks(t)
	runbookLinks := matches(`/blob/main/(\S+)`, read(t, "deploy/helm/holdfast/files/alerts.yaml"))
	if len(runbookLinks) == 0 {
		t.Fatal("found no links in the alert rules")
	}
	for _, link := range runbookLinks {
		if !slices.Contains(listed, link) {
			t.Errorf("an alert links to %s: add that line to %s", link, releasedLinksFile)
		}
	}
}

// TestNamedHeadingsExist checks the headings that messages, help texts, manifests and the chart name in words.
// A message names no page, so the README must lead to its heading: directly, or through a page that it links to.
func TestNamedHeadingsExist(t *testing.T) {
	var reachable []string
	for _, link := range links(read(t, "README.md")) {
		page, _, _ := strings.Cut(link, "#")
		if strings.HasSuffix(page, ".md") {
			reachable = append(reachable, page)
		}
	}
	for _, page := range slices.Clone(reachable) {
		for _, link := range links(read(t, page)) {
			if strings.HasSuffix(link, ".md") {
				reachable = append(reachable, path.Join(path.Dir(page), link))
			}
		}
	}

	lineBreak := regexp.MustCompile(`\n[#/]* *`)
	citation := regexp.MustCompile(`"([A-Z][\w' ]+)" in (?:the manual|.?(docs/[\w/-]+\.md))`)
	checked := 0
	for _, name := range slices.Concat(files(t, ".go"), files(t, ".yaml"), files(t, ".md")) {
		for _, m := range citation.FindAllStringSubmatch(lineBreak.ReplaceAllString(read(t, name), " "), -1) {
			checked++
			pages := reachable
			if m[2] != "" {
				pages = []string{m[2]}
			}
			hasHeading := func(page string) bool { return strings.Contains(read(t, page), "# "+m[1]+"\n") }
			if !slices.ContainsFunc(pages, hasHeading) {
				t.Errorf("%s: there is no heading %s", name, m[0])
			}
		}
	}
	if checked == 0 {
		t.Error("found no heading that is named")
	}
}

func releasedLinks(t *testing.T) []string {
	return matches(`(?m)^(\w\S*)$`, read(t, releasedLinksFile))
}

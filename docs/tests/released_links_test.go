package tests

import (
	"slices"
	"strings"
	"testing"
)

const releasedLinksFile = "docs/tests/testdata/released-links.txt"

// TestReleasedLinksResolve checks the pages and anchors that releases refer to. Their alert rules and manifests stay
// in use after the manual has changed, so never remove a line from the list.
func TestReleasedLinksResolve(t *testing.T) {
	for _, link := range releasedLinks(t) {
		page, anchor, _ := strings.Cut(link, "#")
		if !exists(page) {
			t.Errorf("a release links to %s: keep that page, with a link to the new place", link)
		} else if anchor != "" && !slices.Contains(anchors(read(t, page)), anchor) {
			t.Errorf("a release links to %s: keep that heading, or add <a name=%q></a>", link, anchor)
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

func releasedLinks(t *testing.T) []string {
	return matches(`(?m)^(\w\S*)$`, read(t, releasedLinksFile))
}

package tests

import (
	"slices"
	"strings"
	"testing"
)

// The site's generator builds a page that its navigation omits, and says nothing.
func TestSiteListsEveryPage(t *testing.T) {
	const config = "deploy/site/zensical.toml"
	listed := matches(`"(\S+\.md)"`, read(t, config))
	for _, page := range files(t, ".md") {
		isInManual := strings.HasPrefix(page, "docs/") || strings.HasPrefix(page, "client/")
		if isInManual && !slices.Contains(listed, page) {
			t.Errorf("add %s to nav in %s", page, config)
		}
	}
	for _, page := range listed {
		if !exists(page) {
			t.Errorf("%s lists %s, which does not exist", config, page)
		}
	}
}

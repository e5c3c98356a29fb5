package admin

import (
	"html"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// resolve returns the path of the admin port to which a link on a page leads, behind a proxy that serves it under /proxy/.
func resolve(t testing.TB, page, link string) string {
	t.Helper()
	base, _ := url.Parse("/proxy" + page)
	target, err := base.Parse(html.UnescapeString(link))
	if err != nil {
		t.Fatal(err)
	}
	rest, inside := strings.CutPrefix(target.RequestURI(), "/proxy/")
	if !inside || target.Scheme != "" {
		t.Errorf("the link %s on %s leads to %s", link, page, target)
	}
	return "/" + rest
}

// checkLinks checks that every URL on a page leads to a route. Assets and forms must come from the browser's own node.
func (s *site) checkLinks(page, body string) {
	s.t.Helper()
	for _, link := range matches(body, `(?:href|src|action)="([^"#][^"]*)"`) {
		target, _, _ := strings.Cut(resolve(s.t, page, link), "?")
		member, route := splitNodePath(target)
		isOwn := path.Ext(route) != "" || slices.Contains([]string{"/sign-in", "/sign-out", "/session"}, route)
		exists := slices.ContainsFunc(s.srv.h.endpoints(), func(e endpoint) bool { return e.path == route })
		if !exists || (isOwn && member != "") {
			s.t.Errorf("the link %s on %s leads to %s", link, page, target)
		}
	}
}

func TestPagesWorkUnderAnyPath(t *testing.T) {
	s := newSite(t)
	other := newSite(t)
	for _, node := range []*site{s, other} {
		node.record()
		node.runJob("job", "web1", jobs.Result{Kind: jobs.Succeeded})
		node.share("held", 1, "")
	}
	s.follow(1)
	s.relayTo(other)
	for _, node := range []string{"", "/nodes/n1", "/nodes/n2"} {
		for _, route := range append(pagePaths, "/sign-in", "/history?key=held", "/no/such%2Fpath") {
			_, body := s.getFrom(here, node+route, fromBrowser)
			s.checkLinks(node+route, body)
		}
	}
}

func TestExamplesOfTheHistorysFieldsAreAccepted(t *testing.T) {
	s := newSite(t)
	s.record()
	for _, field := range []string{"since", "until"} {
		example := matches(s.get("/history", http.StatusOK), `name="`+field+`"[^>]* placeholder="([^"]*)"`)[0]
		s.get("/history?"+url.Values{field: {example}}.Encode(), http.StatusOK)
	}
}

func TestFinalSlashLeadsToThePage(t *testing.T) {
	s := newSite(t)
	for _, page := range pagePaths[1:] {
		for _, node := range []string{"", "/nodes/n2"} {
			asked := node + page + "/?prefix=a%2F"
			code, _, header := s.do(http.MethodGet, asked)
			if got := resolve(t, asked, header.Get("Location")); code != http.StatusSeeOther || got != node+page+"?prefix=a%2F" {
				t.Errorf("%s: status %d, which leads to %s", asked, code, got)
			}
		}
	}
	s.get("/v1/locks/", http.StatusNotFound)
	s.get("//", http.StatusNotFound)
}

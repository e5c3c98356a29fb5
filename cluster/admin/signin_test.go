package admin

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
)

func TestSignInAllowsOnlyReads(t *testing.T) {
	s := newSite(t)
	s.rules()
	s.srv.h.cfg.Profiles = true
	routes := s.srv.h.routes()
	synctest.Test(t, func(t *testing.T) {
		var cookies []*http.Cookie
		send := func(method, target, body string, want int) *httptest.ResponseRecorder {
			t.Helper()
			w, r := httptest.NewRecorder(), httptest.NewRequest(method, target, strings.NewReader(body))
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
			for _, c := range cookies {
				r.AddCookie(c)
			}
			if routes.ServeHTTP(w, r); w.Code != want {
				t.Errorf("%s %s: %d, want %d: %s", method, target, w.Code, want, w.Body)
			}
			return w
		}
		send("POST", "http://node/session", "secret=boss", http.StatusForbidden)
		send("POST", "https://node/session", "secret=wrong", http.StatusForbidden)
		for next, want := range map[string]string{
			"/history?key=a": "/history?key=a", "https://other//x": "/x", `/\other`: "/%5Cother", "": "/",
			"/../other": "/other", "/%2e%2e/other": "/other", "/javascript:x": "/javascript:x", "/nodes/n2/": "/nodes/n2/",
		} {
			w := send("POST", "https://node/session", "secret=+boss%0A&next="+url.QueryEscape(next), http.StatusSeeOther)
			if cookies = w.Result().Cookies(); resolve(t, "/session", w.Header().Get("Location")) != want {
				t.Errorf("%q leads to %s", next, w.Header().Get("Location"))
			}
		}
		for _, e := range s.srv.h.endpoints() {
			if e.mutates && !e.open {
				send("POST", "https://node"+e.path, "{}", http.StatusUnauthorized)
			} else if e.adminOnly {
				send("GET", "https://node"+e.path, "", http.StatusUnauthorized)
			}
		}
		send("GET", "https://node/v1/waiters", "", http.StatusOK)
		time.Sleep(signInLife)
		send("GET", "https://node/v1/waiters", "", http.StatusUnauthorized)
	})
}

// signInClient sends requests with a cookie of its choice.
type signInClient struct{ *site }

func (c signInClient) send(method, target, body string, cookie *http.Cookie) *http.Response {
	r := httptest.NewRequest(method, target, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if cookie != nil {
		r.AddCookie(cookie)
	}
	w := httptest.NewRecorder()
	c.srv.Handler.ServeHTTP(w, r)
	return w.Result()
}

func (c signInClient) signIn(secret string, previous *http.Cookie) *http.Cookie {
	return c.send("POST", "https://node/session", "secret="+secret, previous).Cookies()[0]
}

func (c signInClient) accepts(cookie *http.Cookie) bool {
	return c.send("GET", "https://node/v1/locks", "", cookie).StatusCode == http.StatusOK
}

func TestAnEndedSignInEndsEveryCopyOfItsCookie(t *testing.T) {
	for name, end := range map[string]func(signInClient, *http.Cookie){
		"signing out":      func(c signInClient, cookie *http.Cookie) { c.send("POST", "https://node/sign-out", "", cookie) },
		"signing in again": func(c signInClient, cookie *http.Cookie) { c.signIn("boss", cookie) },
		"too many sign-ins": func(c signInClient, _ *http.Cookie) {
			for range maxSignIns - 1 {
				c.signIn("boss", nil)
			}
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, otherNode := signInClient{newSite(t)}, signInClient{newSite(t)}
			c.rules()
			otherNode.rules()
			signIn := func(secret string) *http.Cookie {
				defer time.Sleep(time.Second)
				return c.signIn(secret, nil)
			}
			otherSecret, cookie, otherBrowser := signIn("oncall"), signIn("boss"), signIn("boss")
			c.send("POST", "https://node/session", "secret=wrong", cookie)
			if !c.accepts(cookie) || otherNode.accepts(cookie) {
				t.Fatal("the cookie is not valid on exactly its own node")
			}

			end(c, cookie)
			if c.accepts(cookie) {
				t.Errorf("a copy of the cookie is valid after %s", name)
			}
			if !c.accepts(otherBrowser) || !c.accepts(otherSecret) {
				t.Errorf("%s has ended another sign-in", name)
			}

			time.Sleep(signInLife)
			c.signIn("boss", nil)
			if n := len(c.srv.h.signIns.entries); n != 1 {
				t.Errorf("%d sign-ins are retained after all but one have expired", n)
			}
		})
	}
}

func TestPlainSignInNamesTheWayThatWorks(t *testing.T) {
	s := newSite(t)
	s.rules()
	if body := s.get("/sign-in", http.StatusOK); !strings.Contains(body, "--admin-tls-cert") {
		t.Errorf("on a node without certificates: %s", body)
	}
	s.srv.h.cfg.Issuers.Peer = &secure.Port{}
	if body := s.get("/sign-in", http.StatusOK); !strings.Contains(body, "https://") {
		t.Errorf("on a port that also speaks HTTPS: %s", body)
	}
}

func TestOnlyBrowsersGetTheSignInForm(t *testing.T) {
	s := newSite(t)
	s.rules()
	for accept, want := range map[string]string{fromBrowser: `id="secret"`, "Accept: text/html, image/gif, */*; q=.2": `"error":`} {
		if code, body := s.getFrom(elsewhere, "https://node/v1/locks", accept, "Sec-Fetch-Site: none"); code != http.StatusUnauthorized || !strings.Contains(body, want) {
			t.Errorf("%s: %d %s", accept, code, body)
		}
	}
}

func TestErrorPageOffersASignInOnlyWhereItHelps(t *testing.T) {
	s := newSite(t)
	s.rules()
	s.srv.h.cfg.Issuers.Peer = &secure.Port{}
	for path, helps := range map[string]bool{"/v1/locks": true, "/v1/snapshot": false} {
		code, page := s.getFrom(elsewhere, path, fromBrowser, "Authorization: Bearer wrong")
		if code != http.StatusUnauthorized || strings.Contains(page, `sign-in?next=`) != helps {
			t.Errorf("%s: %d %s", path, code, page)
		}
	}
}

func TestSignInStaysEndedWhenItsSecretReturns(t *testing.T) {
	proof := secure.ProofOf([]byte("boss")).String()
	original := "clients: {boss: {admin: true, secrets: ['" + proof + "']}}"
	for name, rules := range map[string]string{
		"removed":          "clients: {boss: {admin: true}}",
		"given to another": "clients: {other: {admin: true, secrets: ['" + proof + "']}}",
	} {
		c := signInClient{newSite(t)}
		reload := c.reloadableRules(original)
		cookie := c.signIn("boss", nil)
		unused := c.signIn("boss", nil) // the node does not see it meanwhile
		reload(original + " # edited")
		if !c.accepts(cookie) {
			t.Errorf("%s: a reload that keeps the secret ends the sign-in", name)
		}

		reload(rules)
		if c.accepts(cookie) {
			t.Errorf("%s: the sign-in lasts", name)
		}

		reload(original)
		if c.accepts(cookie) || c.accepts(unused) || !c.accepts(c.signIn("boss", nil)) {
			t.Errorf("%s: an old sign-in works again, or a new one does not", name)
		}
	}
}

func TestNoFormForABrowserOnPlainHTTPBehindAProxy(t *testing.T) {
	s := newSite(t)
	s.rules()
	for _, path := range []string{"/sign-in", "/", "/nodes/n2/locks"} {
		_, plain := s.getFrom(elsewhere, "https://node"+path, fromBrowser)
		if strings.Contains(plain, "<form") || !strings.Contains(plain, "requires HTTPS") {
			t.Errorf("%s over plain HTTP: %s", path, plain)
		}
		if _, secured := s.getFrom(elsewhere, "https://node"+path, fromBrowser, "Sec-Fetch-Site: cross-site"); !strings.Contains(secured, "<form") {
			t.Errorf("%s over HTTPS: %s", path, secured)
		}
	}
}

func TestNodesBehindOneHostHaveTheirOwnCookies(t *testing.T) {
	names := make(map[string]bool)
	for _, node := range [][2]string{{"n1", "a1"}, {"n2", "b2"}, {"n1", "c3"}} { // the last is in another cluster
		c := signInClient{newSite(t)}
		c.rules()
		c.node.status.NodeID = node[0]
		c.node.status.Incarnation = node[1]
		names[c.signIn("boss", nil).Name] = true
	}
	if len(names) != 3 {
		t.Errorf("three nodes use the cookies %v", names)
	}
}

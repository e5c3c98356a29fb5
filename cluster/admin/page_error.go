package admin

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/cluster/internal/web"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

// wantsPage reports whether the request comes from page.js, or from a browser that opens a page. It is not enough
// that text/html is acceptable, because Java's HttpURLConnection lists that type by default.
func wantsPage(r *http.Request) bool {
	accept := r.Header.Get("Accept")
	return accept == "text/html" || strings.Contains(accept, "application/xhtml+xml")
}

// errorCatcher holds back an error response that is not a page, and passes on every other response.
type errorCatcher struct {
	http.ResponseWriter
	code int // of the error; 0 if there is none
	body bytes.Buffer
}

func (c *errorCatcher) WriteHeader(code int) {
	isPage := strings.HasPrefix(c.Header().Get("Content-Type"), "text/html")
	if code >= http.StatusBadRequest && !isPage {
		c.code = code
		return
	}
	c.ResponseWriter.WriteHeader(code)
}

func (c *errorCatcher) Write(p []byte) (int, error) {
	if c.code != 0 {
		return c.body.Write(p)
	}
	return c.ResponseWriter.Write(p)
}

// Unwrap lets an http.ResponseController set deadlines.
func (c *errorCatcher) Unwrap() http.ResponseWriter { return c.ResponseWriter }

// message returns the text of the error, which is JSON or plain text.
func (c *errorCatcher) message() string {
	var body adminapi.ErrorBody
	_ = json.Unmarshal(c.body.Bytes(), &body)
	return cmp.Or(body.Error, strings.TrimSpace(c.body.String()))
}

// errorData is the input of error.html.
type errorData struct {
	frame
	Framed         bool // the frame is set, and the page refreshes itself
	Title, Message string
	Ways           []link
}

type link struct{ Text, URL string }

// pagePaths are the routes that respond with a page about one node.
var pagePaths = []string{"/", "/locks", "/jobs", "/clients", "/history"}

// errorPage responds with the error that was caught, if any, as a page with links that lead on.
func (h *handler) errorPage(caught *errorCatcher, r *http.Request) {
	if caught.code == 0 {
		return
	}

	data := errorData{frame: frame{Base: baseOf(r)}, Title: http.StatusText(caught.code), Message: caught.message()}
	if !web.ExpectedHost(r, h.cfg.Addr) { // another site may be reading, and every link would be refused too
		h.render(caught.ResponseWriter, caught.code, "error.html", data)
		return
	}

	r = h.withCookie(r)
	mayRead := h.mayReadPages(r)
	data.Framed = mayRead && h.mayRepeat(r)
	if data.Framed {
		data.frame = h.newFrame(r, "error")
		data.Root = data.Base // the request's path may be under another member, or under nothing
		data.JSON = data.Base + "v1/overview"
		data.OnLeader = ""
		data.Restriction = ""
	}

	if data.Framed && caught.code != http.StatusBadRequest {
		data.Ways = samePageElsewhere(r, data.frame)
	}
	refused := caught.code == http.StatusUnauthorized || caught.code == http.StatusForbidden
	signInHelps := h.offersSignIn() && h.mayRepeat(r) // like polling, a sign-in is for plain reads only
	if refused && signInHelps {
		data.Ways = append(data.Ways, link{"Sign in", h.signInURL(r)})
	}
	if mayRead || h.authEnabled() {
		data.Ways = append(data.Ways, link{"Go to the overview", data.Base})
	} else {
		data.Ways = append(data.Ways, link{"Show the node's public state", data.Base + "v1/status"})
	}

	h.render(caught.ResponseWriter, caught.code, "error.html", data)
}

// samePageElsewhere returns, for a page of another member, the links to that page on the leader and on this node.
func samePageElsewhere(r *http.Request, f frame) (links []link) {
	member, route := splitNodePath(r.URL.Path)
	if member == "" || !slices.Contains(pagePaths, route) {
		return nil
	}

	on := func(node string) string { return withQuery(f.NodeURL(node)+route[1:], r.URL.Query()) }
	s := f.Status
	leader := s.Leader.Node
	if leader != "" && leader != member {
		links = append(links, link{"Open this page on " + leader + ", the leader", on(leader)})
	}
	if s.Node != leader && s.Node != member {
		links = append(links, link{"Open this page on " + s.Node, on(s.Node)})
	}
	return links
}

// mayReadPages reports whether the sender may see the overview, and so the cluster's health.
func (h *handler) mayReadPages(r *http.Request) bool {
	discard := &relayedResponse{Headers: make(http.Header)}
	return h.admit(discard, r, &endpoint{})
}

// mayRepeat reports whether page.js may poll the request. It must not fetch a backup or a profile every few seconds.
func (h *handler) mayRepeat(r *http.Request) bool {
	_, route := splitNodePath(r.URL.Path)
	isCostly := func(e endpoint) bool { return e.path == route && e.adminOnly }
	return r.Method == http.MethodGet && !slices.ContainsFunc(h.endpoints(), isCostly)
}

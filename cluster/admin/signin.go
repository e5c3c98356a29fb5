package admin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strings"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// A browser exchanges a secret for a random cookie, under which signInTable keeps the secret's hash. Each request looks the
// hash up in the access rules, so removing the secret ends the sign-in, even if the secret is later put back. Browsers
// send cookies unasked, so routes accepts one only for plain reads: never for a change, a backup or a profile.

// cookieIdentity is the context key of the identity that a request's cookie proves.
type cookieIdentity struct{}

// cookieNameOf depends on the node, because browsers share a host's cookies among its ports and paths, which may lead to
// different nodes. The incarnation tells apart the nodes that have the same ID in different clusters.
func cookieNameOf(s cluster.Status) string {
	return fmt.Sprintf("__Host-holdfast-%.4x", sha256.Sum256([]byte(s.NodeID+" "+s.Incarnation)))
}

func (h *handler) setCookie(w http.ResponseWriter, value string, maxAge int) {
	http.SetCookie(w, &http.Cookie{
		Name: h.cookieName(), Value: value, MaxAge: maxAge,
		Path: "/", Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode,
	})
}

// cookieOf returns the request's cookie, or "".
func (h *handler) cookieOf(r *http.Request) string {
	cookie, err := r.Cookie(h.cookieName())
	if err != nil {
		return ""
	}
	return cookie.Value
}

// withCookie adds the identity of a valid cookie to the request.
func (h *handler) withCookie(r *http.Request) *http.Request {
	e, signedIn := h.signIns.lookup(h.cookieOf(r))
	if !signedIn || h.signInObstacle(r) != "" || h.cfg.Access.OwnerOf(e.proof) != e.owner {
		return r
	}
	return r.WithContext(context.WithValue(r.Context(), cookieIdentity{}, e.owner.Identity))
}

// offersSignIn reports whether a browser can sign in on this port. A plain port also speaks HTTPS if the peer port has TLS.
func (h *handler) offersSignIn() bool {
	return h.cfg.Access != nil && (h.cfg.TLS != nil || h.cfg.Issuers.Peer != nil)
}

// signInObstacle says why the sender cannot sign in, or returns "".
func (h *handler) signInObstacle(r *http.Request) string {
	switch {
	case h.cfg.Access == nil:
		return "This node accepts no secrets. Start it with --access-file, or give the browser a client certificate."
	case r.TLS == nil && h.offersSignIn():
		return "Signing in requires TLS. Open this address with https:// instead of http://."
	case r.TLS == nil:
		return "Signing in requires TLS. Start the node with --admin-tls-cert and --admin-tls-key."
	}
	return ""
}

// formObstacle is signInObstacle for a request that gets the form. A proxy can use TLS towards the node and plain HTTP
// towards the browser. Browsers send Sec-Fetch-Site only over HTTPS or to their own machine, so its absence reveals such
// a proxy before the secret is sent. A browser that never sends it would fail the check of the form's origin anyway.
func (h *handler) formObstacle(r *http.Request) string {
	obstacle := h.signInObstacle(r)
	if obstacle == "" && wantsPage(r) && r.Header.Get("Sec-Fetch-Site") == "" {
		return "Signing in requires HTTPS, also between the browser and a proxy. Open this page with https://. " +
			"If you already have, update the browser, or let the proxy pass on the header Sec-Fetch-Site."
	}
	return obstacle
}

// signInURL returns the URL of the form for a sign-in that leads back to the requested page.
func (h *handler) signInURL(r *http.Request) string {
	next := r.URL.RequestURI()
	if isRelayed(r) {
		next = nodesPath + h.cfg.Node.Status().NodeID + next
	}
	return withQuery(baseOf(r)+"sign-in", url.Values{"next": {next}})
}

// redirect sends the browser to a path of the admin port. http.Redirect would make the URL absolute.
func redirect(w http.ResponseWriter, r *http.Request, target string) {
	w.Header().Set("Location", baseOf(r)+strings.TrimPrefix(target, "/"))
	w.WriteHeader(http.StatusSeeOther)
}

// signInData is the input of signin.html.
type signInData struct {
	Base, Obstacle, Next string
	Refused              bool // the previous secret was unknown
}

// signInForm responds with the form, which leads to the page next.
func (h *handler) signInForm(w http.ResponseWriter, r *http.Request, code int, next string) {
	data := signInData{Base: baseOf(r), Obstacle: h.formObstacle(r), Next: next, Refused: r.URL.Query().Has("refused")}
	h.render(w, code, "signin.html", data)
}

// refuseSignIn sends a browser back to the form. A form in this response would have an address that only accepts POST.
func (h *handler) refuseSignIn(w http.ResponseWriter, r *http.Request, next string) {
	w.Header().Set("Connection", "close") // each guess costs a handshake
	if wantsPage(r) {
		redirect(w, r, withQuery("/sign-in", url.Values{"next": {next}, "refused": {"true"}}))
		return
	}
	writeError(w, http.StatusForbidden, "%s", cmp.Or(h.signInObstacle(r), "unknown secret"))
}

func (h *handler) signInEndpoints() []endpoint {
	sameOrigin := func(f http.HandlerFunc) http.HandlerFunc { return http.NewCrossOriginProtection().Handler(f).ServeHTTP }
	return []endpoint{
		{path: "/sign-in", params: []string{"next", "refused"}, open: true, serve: func(w http.ResponseWriter, r *http.Request) {
			h.signInForm(w, r, http.StatusOK, r.URL.Query().Get("next"))
		}},
		{path: "/session", open: true, mutates: true, serve: sameOrigin(h.signIn)},
		{path: "/sign-out", open: true, mutates: true, serve: sameOrigin(func(w http.ResponseWriter, r *http.Request) {
			h.signIns.end(h.cookieOf(r))
			h.setCookie(w, "", -1)
			redirect(w, r, "/sign-in")
		})},
	}
}

func (h *handler) signIn(w http.ResponseWriter, r *http.Request) {
	next := "/"
	if u, err := url.Parse(r.PostFormValue("next")); err == nil {
		// Redirect only to a path of this port. Behind a proxy, ".." could lead to another site's pages.
		local := url.URL{Path: path.Clean("/" + u.Path), RawQuery: u.RawQuery}
		if strings.HasSuffix(u.Path, "/") && local.Path != "/" {
			local.Path += "/"
		}
		next = local.RequestURI()
	}

	proof := secure.ProofOf([]byte(strings.TrimSpace(r.PostFormValue("secret"))))
	var owner secure.Owner
	if h.signInObstacle(r) == "" {
		owner = h.cfg.Access.OwnerOf(proof)
	}
	if owner.Identity == "" {
		h.refuseSignIn(w, r, next)
		return
	}

	h.cfg.Logger.Info("signed in to the status page", "identity", owner.Identity, "from", r.RemoteAddr)
	h.signIns.end(h.cookieOf(r)) // the browser is about to lose this cookie, and could no longer sign out with it
	h.setCookie(w, h.signIns.begin(proof, owner), 0)
	redirect(w, r, next)
}

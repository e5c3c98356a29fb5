package admin

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// A browser exchanges a secret for a random cookie, under which signInTable keeps the secret's hash. Each request looks the
// hash up in the access rules, so removing the secret ends the sign-in. Browsers send cookies unasked, so routes accepts
// one only for plain reads: never for a change, a backup or a profile.

// cookieIdentity is the context key of the identity that a request's cookie proves.
type cookieIdentity struct{}

// cookieName depends on the port, because browsers share a host's cookies among its ports.
func cookieName(r *http.Request) string {
	return fmt.Sprintf("__Host-holdfast-%.4x", sha256.Sum256([]byte(r.Host)))
}

func setCookie(w http.ResponseWriter, r *http.Request, value string, maxAge int) {
	http.SetCookie(w, &http.Cookie{
		Name: cookieName(r), Value: value, MaxAge: maxAge,
		Path: "/", Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode,
	})
}

// cookieOf returns the request's cookie, or "".
func cookieOf(r *http.Request) string {
	cookie, err := r.Cookie(cookieName(r))
	if err != nil {
		return ""
	}
	return cookie.Value
}

// withCookie adds the identity of a valid cookie to the request.
func (h *handler) withCookie(r *http.Request) *http.Request {
	proof, signedIn := h.signIns.lookup(cookieOf(r))
	if !signedIn || h.signInObstacle(r) != "" {
		return r
	}
	return r.WithContext(context.WithValue(r.Context(), cookieIdentity{}, h.cfg.Access.Who(proof)))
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

// signInForm responds with the form, which leads to the page next.
func (h *handler) signInForm(w http.ResponseWriter, r *http.Request, code int, next, problem string) {
	h.render(w, code, "signin.html", struct{ Obstacle, Next, Problem string }{h.signInObstacle(r), next, problem})
}

func (h *handler) signInEndpoints() []endpoint {
	sameOrigin := func(f http.HandlerFunc) http.HandlerFunc { return http.NewCrossOriginProtection().Handler(f).ServeHTTP }
	return []endpoint{
		{path: "/sign-in", open: true, serve: func(w http.ResponseWriter, r *http.Request) { h.signInForm(w, r, http.StatusOK, "/", "") }},
		{path: "/session", open: true, mutates: true, serve: sameOrigin(h.signIn)},
		{path: "/sign-out", open: true, mutates: true, serve: sameOrigin(func(w http.ResponseWriter, r *http.Request) {
			h.signIns.end(cookieOf(r))
			setCookie(w, r, "", -1)
			http.Redirect(w, r, "/sign-in", http.StatusSeeOther)
		})},
	}
}

func (h *handler) signIn(w http.ResponseWriter, r *http.Request) {
	next := "/"
	if u, err := url.Parse(r.PostFormValue("next")); err == nil {
		// Redirect only to a path on this server. A browser would read two leading slashes as the start of a host.
		local := url.URL{Path: "/" + strings.TrimLeft(u.Path, "/"), RawQuery: u.RawQuery}
		next = local.RequestURI()
	}

	proof := secure.ProofOf([]byte(strings.TrimSpace(r.PostFormValue("secret"))))
	if h.signInObstacle(r) != "" || h.cfg.Access.Who(proof) == "" {
		w.Header().Set("Connection", "close") // each guess costs a handshake
		h.signInForm(w, r, http.StatusForbidden, next, "Unknown secret. Enter the secret itself, not its hash from the access file.")
		return
	}

	h.cfg.Logger.Info("signed in to the status page", "identity", h.cfg.Access.Who(proof), "from", r.RemoteAddr)
	h.signIns.end(cookieOf(r)) // the browser is about to lose this cookie, and could no longer sign out with it
	setCookie(w, r, h.signIns.begin(proof), 0)
	http.Redirect(w, r, next, http.StatusSeeOther)
}

package admin

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// A browser exchanges a secret for a cookie, which holds the secret's hash and an expiry, encrypted with a key of this
// process. Each request looks the hash up, so removing the secret ends the sign-in. Browsers send cookies unasked, so
// routes accepts one only for plain reads: never for a change, a backup or a profile.

const signInLife = 12 * time.Hour

// cookieIdentity is the context key of the identity that a request's cookie proves.
type cookieIdentity struct{}

func newCookieCipher() cipher.AEAD {
	key := make([]byte, 32)
	_, _ = rand.Read(key)
	block, _ := aes.NewCipher(key)                 // the key size is valid
	aead, _ := cipher.NewGCMWithRandomNonce(block) // the block is AES
	return aead
}

// cookieName depends on the port, because browsers share a host's cookies among its ports.
func cookieName(r *http.Request) string {
	return fmt.Sprintf("__Host-holdfast-%.4x", sha256.Sum256([]byte(r.Host)))
}

func setCookie(w http.ResponseWriter, r *http.Request, value []byte, maxAge int) {
	http.SetCookie(w, &http.Cookie{
		Name: cookieName(r), Value: base64.RawURLEncoding.EncodeToString(value), MaxAge: maxAge,
		Path: "/", Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode,
	})
}

// withCookie adds the identity of a valid cookie to the request.
func (h *handler) withCookie(r *http.Request) *http.Request {
	cookie, err := r.Cookie(cookieName(r))
	if err != nil || h.signInObstacle(r) != "" {
		return r
	}

	sealed, _ := base64.RawURLEncoding.DecodeString(cookie.Value)
	plain, err := h.cookies.Open(nil, nil, sealed, nil)
	if err != nil {
		return r
	}

	// Only signIn seals with this key, so plain is a hash followed by an expiry.
	expiry := int64(binary.BigEndian.Uint64(plain[sha256.Size:]))
	if time.Now().Unix() >= expiry {
		return r
	}

	who := h.cfg.Access.Who(secure.Proof(plain))
	return r.WithContext(context.WithValue(r.Context(), cookieIdentity{}, who))
}

// signInObstacle says why the sender cannot sign in, or returns "".
func (h *handler) signInObstacle(r *http.Request) string {
	switch {
	case h.cfg.Access == nil:
		return "This node accepts no secrets. Start it with --access-file, or give the browser a client certificate."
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
			setCookie(w, r, nil, -1)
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
	expiry := time.Now().Add(signInLife).Unix()
	plain := binary.BigEndian.AppendUint64(proof[:], uint64(expiry))
	setCookie(w, r, h.cookies.Seal(nil, nil, plain, nil), 0)
	http.Redirect(w, r, next, http.StatusSeeOther)
}

package admin

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/pprof"

	"github.com/holdfast-lock/holdfast/cluster/internal/web"
	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// authEnabled reports whether changes require an authenticated identity.
func (h *handler) authEnabled() bool {
	return h.cfg.Access != nil || h.readsNeedAuth()
}

// readsNeedAuth reports whether every endpoint that is not open requires an identity, as it does on a port with a CA.
func (h *handler) readsNeedAuth() bool { return h.cfg.TLS != nil && h.cfg.TLS.Asks() }

// identify returns the client's identity: the name in its certificate or the owner of its secret. It
// returns "" if the request has no credentials and an error if they are invalid.
func (h *handler) identify(r *http.Request) (string, error) {
	if read, ok := r.Context().Value(relayedKey{}).(relayedRead); ok {
		return read.Identity, nil // the relaying member has authenticated the client
	}

	// A secret takes precedence over a cookie, and a cookie over a certificate.
	secret, given := web.Bearer(r)
	signedIn, _ := r.Context().Value(cookieIdentity{}).(string)
	switch {
	case signedIn != "" && !given:
		return signedIn, nil
	case h.cfg.Access == nil || !given:
		return h.certifiedName(r)
	case r.TLS == nil && !h.cfg.PlainSecrets && !isLocal(r):
		return "", errors.New("secret was sent over an unencrypted connection (use TLS, and replace the secret)")
	}

	if who := h.cfg.Access.Who(secure.ProofOf([]byte(secret))); who != "" {
		return who, nil
	}
	return "", errors.New("unknown secret")
}

// certifiedName returns the identity in the request's certificate, or "". On a port without a CA, only a client's
// certificate that the access file lists has one.
func (h *handler) certifiedName(r *http.Request) (string, error) {
	if h.readsNeedAuth() {
		return h.cfg.TLS.Identity(r.TLS)
	}
	if h.cfg.Access == nil || h.cfg.Issuers.Client == nil {
		return "", nil
	}

	who, err := h.cfg.Issuers.Client.Identity(r.TLS)
	if err != nil || !h.cfg.Access.Knows(who) {
		return "", nil // it may still be a member's certificate
	}
	return who, nil
}

// admit reports whether a request may reach an endpoint; if not, it has written the response. The
// probes are always open, because supervisors have no certificate.
func (h *handler) admit(w http.ResponseWriter, r *http.Request, e *endpoint) bool {
	if e.open {
		return true
	}

	who, err := h.identify(r)
	needsRights := h.authEnabled() && (e.adminOnly || e.needsQuery)
	needsIdentity := h.readsNeedAuth() || needsRights || (!e.public && h.isStranger(r))
	switch {
	case err != nil:
		h.unauthorized(w, err.Error())
	case who == "" && needsIdentity && !h.authEnabled():
		h.refuseStranger(w, r.URL.Path)
	case who == "" && needsIdentity:
		if e.isPlainRead() && wantsPage(r) {
			w.Header().Set("WWW-Authenticate", "Bearer")
			h.signInForm(w, r, http.StatusUnauthorized, r.URL.RequestURI())
		} else {
			h.unauthorized(w, "authentication required")
		}
	case e.adminOnly && !h.cfg.Access.Administers(who):
		writeError(w, http.StatusForbidden, "%s may not read %s: it requires admin: true in --access-file", printable(who), e.path)
	case e.needsQuery && !h.mayQueryAny(r):
		writeError(w, http.StatusForbidden, "%s may not read %s: it requires the query permission in --access-file", printable(who), e.path)
	default:
		return true
	}
	return false
}

// mayQuery reports whether an identity may see the values of a key and what clients do with it. An
// administrator may, because a backup holds all of that.
func (h *handler) mayQuery(who, key string) bool {
	return h.cfg.Access.Administers(who) || h.cfg.Access.May(who, secure.Query, []byte(key))
}

// queryFilter returns mayQuery for the sender of a request.
func (h *handler) queryFilter(r *http.Request) func(key string) bool {
	who, _ := h.identify(r) // "" for invalid credentials
	return func(key string) bool { return h.mayQuery(who, key) }
}

// mayQueryAny reports whether queryFilter accepts any key.
func (h *handler) mayQueryAny(r *http.Request) bool {
	who, _ := h.identify(r)
	return h.cfg.Access.Administers(who) || h.cfg.Access.MayAny(who, secure.Query)
}

// keyFilter returns a predicate for the keys that the client may see. If it could read without an
// identity, all keys are visible. Otherwise the client sees the keys that --access-file
// lets it query or break.
func (h *handler) keyFilter(r *http.Request) func(key string) bool {
	all := func(string) bool { return true }
	needsIdentity := h.readsNeedAuth() || h.isStranger(r)
	if h.cfg.Access == nil || !needsIdentity {
		return all
	}

	who, err := h.identify(r)
	switch {
	case err != nil: // the CA changed after admit accepted the request
		return func(string) bool { return false }
	case h.cfg.Access.Administers(who):
		return all
	}
	return func(key string) bool {
		return h.cfg.Access.May(who, secure.Query, []byte(key)) || h.cfg.Access.May(who, secure.Break, []byte(key))
	}
}

func (h *handler) unauthorized(w http.ResponseWriter, why string) {
	w.Header().Set("WWW-Authenticate", "Bearer")
	writeError(w, http.StatusUnauthorized, "%s: provide a client certificate (--tls-cert and --tls-key) or a secret (--secret-file)", why)
}

// denyReason returns why the operator may not make this change, or "" if it is allowed.
func (h *handler) denyReason(cmd command) string {
	who := cmd.Operator
	need := "admin: true"
	switch {
	case !h.authEnabled():
		return ""
	case !who.Proven: // forwarded by a member that does not authenticate
		return "the leader requires authentication, but the node that forwarded the change does not: give both the same settings"
	case cmd.Path == breakPath, cmd.Path == gracefulPath, cmd.Path == forgetJobPath:
		if h.cfg.Access.May(who.Name, secure.Break, []byte(cmd.Change.Key)) {
			return ""
		}
		need = "the break permission for this key"
	case cmd.breaksMany():
		if h.mayBreakAll(who.Name, cmd.Change.Prefix) {
			return ""
		}
		need = "the break permission for these keys"
	case h.cfg.Access.Administers(who.Name):
		return ""
	}

	h.cfg.Logger.Warn("operator change denied", "change", cmd.Path, "identity", who.Name, "from", who.Addr, "key", cmd.Change.Key)
	return fmt.Sprintf("%s may not make this change: it requires %s in --access-file", printable(who.Name), need)
}

// profiles returns the pprof endpoints, if they are enabled.
func (h *handler) profiles() (list []endpoint) {
	if !h.cfg.Profiles {
		return nil
	}

	const dir = "/debug/pprof/"
	add := func(name string, serve http.HandlerFunc) {
		list = append(list, endpoint{path: dir + name, params: []string{"seconds", "debug", "gc"}, serve: serve, adminOnly: true})
	}
	add("profile", pprof.Profile)
	add("trace", pprof.Trace)
	for _, name := range []string{"allocs", "block", "goroutine", "heap", "mutex", "threadcreate"} {
		add(name, pprof.Handler(name).ServeHTTP)
	}
	return list
}

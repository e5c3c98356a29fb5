package admin

import (
	"cmp"
	"context"
	"mime"
	"net"
	"net/http"

	"github.com/holdfast-lock/holdfast/cluster/internal/web"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

// Access control without authentication. If the port authenticates clients (auth.go), the identity
// decides. Otherwise the sender's origin does: by default, locks are shown and changes are accepted
// only on this machine and to members. A browser on the operator's machine could bypass that in two ways,
// DNS rebinding and cross-site request forgery; web.ExpectedHost and authorize block them.

// operator is the sender of a change.
type operator struct {
	Name   string `json:"name"`   // the authenticated identity or, without authentication, the self-reported name
	Addr   string `json:"addr"`   // source address of the request
	Proven bool   `json:"proven"` // Name is authenticated
}

func (o operator) String() string { return cmp.Or(o.Name, "an unnamed operator") + " from " + o.Addr }

// authorize checks that a request may make changes at all and returns its operator; denyReason checks
// the specific change. If it returns false it has written the response. content is the required content
// type, which must be one that an HTML form cannot send.
func (h *handler) authorize(w http.ResponseWriter, r *http.Request, content string) (operator, bool) {
	who := operator{Name: truncate(escape.Text(r.Header.Get("Holdfast-Operator")), maxOperatorName), Addr: r.RemoteAddr}
	authEnabled := h.authEnabled()
	if authEnabled {
		var err error
		who.Name, err = h.identify(r)
		if err != nil || who.Name == "" {
			h.unauthorized(w, "changes require authentication")
			return who, false
		}
		who.Proven = true
	}

	kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	localOnly := !authEnabled && !h.cfg.RemoteChanges
	switch {
	case web.FromPage(r):
		// The status page is read-only, so no legitimate change comes from a browser.
		writeError(w, http.StatusForbidden, "changes are not accepted from web pages: use the holdfast command")
	case kind != content:
		writeError(w, http.StatusUnsupportedMediaType, "unsupported content type: send the header Content-Type: %s", content)
	case localOnly && !h.countsAsLocal(r):
		writeError(w, http.StatusForbidden, "changes are accepted from this machine only: run the command on node %s, or start the nodes with --admin-changes any", h.cfg.Node.Status().NodeID)
	default:
		return who, true
	}
	return who, false
}

// maxOperatorName limits the length of a self-reported operator name, in bytes.
const maxOperatorName = 200

// countsAsLocal reports whether a request comes from this machine or with a member's peer certificate. For a relayed
// read, the relaying member has decided that.
func (h *handler) countsAsLocal(r *http.Request) bool {
	if read, ok := r.Context().Value(relayedKey{}).(relayedRead); ok {
		return read.Local
	}
	if isLocal(r) {
		return true
	}
	if r.TLS == nil {
		return false
	}

	status := h.cfg.Node.Status()
	var addrs []string
	for _, m := range status.Members {
		addrs = append(addrs, m.PeerAddr)
	}
	if len(addrs) == 0 { // an empty node knows no members yet
		addrs = status.ListedPeers
	}

	var hosts []string
	for _, addr := range addrs {
		host, _, _ := net.SplitHostPort(addr)
		hosts = append(hosts, host)
	}
	return h.cfg.Issuers.IsMember(r.TLS, hosts)
}

// isStranger reports whether the sender needs an identity to read more than the public routes.
func (h *handler) isStranger(r *http.Request) bool { return !h.cfg.Insecure && !h.countsAsLocal(r) }

// refuseStranger tells a stranger how to get in, on a port that knows no identities.
func (h *handler) refuseStranger(w http.ResponseWriter, path string) {
	ways := "run the command on a member, or forward a port to one"
	if h.cfg.Issuers.Peer != nil {
		ways += "; or use TLS with a member's peer certificate (--tls-ca, --tls-cert and --tls-key)"
	}
	writeError(w, http.StatusForbidden, "%s is not open to other machines: %s; or give the nodes --access-file or --admin-tls-ca, "+
		"and send credentials", path, ways)
}

// connKey is the context key of a request's connection.
type connKey struct{}

func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// withTLS sets the TLS state of a request that has reached a plain port with TLS.
func withTLS(r *http.Request) *http.Request {
	conn, _ := r.Context().Value(connKey{}).(net.Conn)
	state := secure.StateOf(conn)
	if state == nil {
		return r
	}
	secured := *r
	secured.TLS = state
	return &secured
}

// isLocal reports whether a request comes from this machine: with loopback addresses or the same IP address
// at both ends, as when a command runs on a node whose --admin-addr is not loopback. A loopback source is not enough,
// because Istio's sidecar forwards the whole mesh from 127.0.0.6 to the pod's address.
func isLocal(r *http.Request) bool {
	for _, name := range []string{"Forwarded", "X-Forwarded-For", "X-Real-Ip", "Via"} {
		// An empty header counts too: a caller can send one ahead of the line that the proxy adds.
		if len(r.Header.Values(name)) > 0 {
			return false // a local proxy forwarded it, so the client may be anywhere
		}
	}

	host, _, err := net.SplitHostPort(r.RemoteAddr)
	ip := net.ParseIP(host)
	if err != nil || ip == nil {
		return false
	}

	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if local != nil && !local.IP.IsLoopback() {
		return local.IP.Equal(ip)
	}
	return ip.IsLoopback()
}

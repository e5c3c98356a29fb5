package admin

import (
	"cmp"
	"mime"
	"net"
	"net/http"

	"github.com/holdfast-lock/holdfast/cluster/internal/web"
)

// Access control without authentication. If the port authenticates clients (auth.go), the identity
// decides. Otherwise the only protection is the listen address, and by default changes are accepted
// only from this machine. A browser on the operator's machine could bypass that in two ways, DNS
// rebinding and cross-site request forgery; web.ExpectedHost and authorize block them.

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
	who := operator{Name: truncate(Visible(r.Header.Get("Holdfast-Operator")), maxOperatorName), Addr: r.RemoteAddr}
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
	case localOnly && !isLocal(r):
		writeError(w, http.StatusForbidden, "changes are accepted from this machine only: run the command on node %s, or start the nodes with --admin-changes any", h.cfg.Node.Status().NodeID)
	default:
		return who, true
	}
	return who, false
}

// maxOperatorName limits the length of a self-reported operator name, in bytes.
const maxOperatorName = 200

// isLocal reports whether a request comes from this machine: over loopback, or with the same IP address
// at both ends, as when a command runs on a node whose --admin-addr is not loopback.
func isLocal(r *http.Request) bool {
	for _, name := range []string{"Forwarded", "X-Forwarded-For", "X-Real-Ip", "Via"} {
		if r.Header.Get(name) != "" {
			return false // a local proxy forwarded it, so the client may be anywhere
		}
	}

	host, _, err := net.SplitHostPort(r.RemoteAddr)
	ip := net.ParseIP(host)
	if err != nil || ip == nil {
		return false
	}

	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	sameAddress := local != nil && local.IP.Equal(ip)
	return ip.IsLoopback() || sameAddress
}

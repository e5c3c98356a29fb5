package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
)

// nodesPath starts the path of a read that another member serves: /nodes/n2/v1/status is n2's /v1/status.
const nodesPath = "/nodes/"

// Limits of relayed reads. Each is buffered whole, on both nodes.
const (
	maxRelays       = 4
	maxRelayedBytes = 8 << 20
	relayTimeout    = 20 * time.Second
)

// relayedRead is a read in the form in which members relay it. It shares no field with a command, so that
// Server.Relayed can tell them apart.
type relayedRead struct {
	URL      string `json:"read"`
	Identity string `json:"identity"` // as authenticated by the relaying node; empty if none
	Local    bool   `json:"local"`    // the caller counts as local at the relaying node
}

// relayedKey is the context key of a request's relayedRead.
type relayedKey struct{}

// relayedResponse records the response to a relayed read.
type relayedResponse struct {
	Status  int         `json:"status"`
	Headers http.Header `json:"headers"`
	Content []byte      `json:"content"`

	overflowed bool
}

func (r *relayedResponse) Header() http.Header  { return r.Headers }
func (r *relayedResponse) WriteHeader(code int) { r.Status = cmp.Or(r.Status, code) }

func (r *relayedResponse) Write(p []byte) (int, error) {
	r.overflowed = r.overflowed || len(r.Content)+len(p) > maxRelayedBytes
	if r.overflowed {
		return 0, errors.New("response is too large to relay")
	}
	r.Content = append(r.Content, p...)
	return len(p), nil
}

// splitNodePath returns the member that a path names, if any, and the route.
func splitNodePath(path string) (member, route string) {
	rest, hasPrefix := strings.CutPrefix(path, nodesPath)
	member, route, hasRoute := strings.Cut(rest, "/")
	if hasPrefix && hasRoute && member != "" {
		return member, "/" + route
	}
	return "", path
}

// relayable reports whether other members may request the endpoint. Backups and profiles are too large, and
// changes have their own way to the leader.
func (e endpoint) relayable() bool { return e.isPlainRead() }

// relay responds with another member's response to a read of route.
func (h *handler) relay(w http.ResponseWriter, r *http.Request, member, route string) {
	who, err := h.identify(r)
	if err != nil {
		h.unauthorized(w, err.Error())
		return
	}

	ctx, cancel := context.WithTimeout(r.Context(), relayTimeout)
	defer cancel()
	select {
	case h.relays <- struct{}{}:
		defer func() { <-h.relays }()
	case <-ctx.Done():
		writeError(w, http.StatusServiceUnavailable, "too many reads of other members are in progress: retry")
		return
	}

	target := url.URL{Path: route, RawQuery: r.URL.RawQuery}
	request, _ := json.Marshal(relayedRead{target.RequestURI(), who, h.countsAsLocal(r)}) // it has only strings and a bool
	answer, err := h.cfg.Node.RelayTo(ctx, member, request)

	var res relayedResponse
	switch {
	case errors.Is(err, cluster.ErrRefused):
		writeError(w, http.StatusNotFound, "%s is not a member: /v1/members lists them", printable(member))
	case err != nil:
		h.cache.outdated.Store(true) // the client may ask /v1/members for the reason
		writeError(w, http.StatusBadGateway, "%v", err)
	case json.Unmarshal(answer, &res) != nil || !isFinalStatus(res.Status):
		writeError(w, http.StatusBadGateway, "decode the response of %s: use its own admin port", printable(member))
	default:
		maps.Copy(w.Header(), res.Headers)
		w.WriteHeader(res.Status)
		_, _ = w.Write(res.Content)
	}
}

// serveRelayed serves a read that the member from has relayed. That member authenticated the client, and the
// endpoint checks the client's permissions as usual.
func (h *handler) serveRelayed(ctx context.Context, from string, read relayedRead) *relayedResponse {
	res := &relayedResponse{Headers: make(http.Header)}
	ctx = context.WithValue(ctx, relayedKey{}, read)
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, read.URL, http.NoBody)
	if err != nil {
		writeError(res, http.StatusBadRequest, "decode relayed read: %v", err)
		return res
	}

	r.RemoteAddr = "via " + from
	h.root.ServeHTTP(res, r)
	if res.overflowed {
		res = &relayedResponse{Headers: make(http.Header)}
		writeError(res, http.StatusBadGateway, "the response is too large to relay: lower the limit, or use the admin port of %s", h.cfg.Node.Status().NodeID)
	}
	res.WriteHeader(http.StatusOK) // has no effect if a status is already set
	return res
}

// isRelayed reports whether another member has relayed the request.
func isRelayed(r *http.Request) bool { return r.Context().Value(relayedKey{}) != nil }

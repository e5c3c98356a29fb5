// Package web holds what a node's two HTTP servers, the admin API and the HTTP API for locks, have in
// common: the defences against web pages, the parsing of credentials and queries, and error logging.
package web

import (
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

// FromPage reports whether a browser sent the request. Browsers add Origin to every POST, and a page cannot
// remove either header.
func FromPage(r *http.Request) bool {
	return r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Site") != ""
}

// ExpectedHost reports false for a request that reached a loopback listener under a foreign host name.
// A web page could otherwise point its own name at 127.0.0.1 and read the responses (DNS rebinding).
func ExpectedHost(r *http.Request, advertised string) bool {
	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if local == nil || !local.IP.IsLoopback() {
		return true
	}
	host := hostOf(r.Host)
	return !strings.Contains(host, ".") || strings.HasSuffix(host, ".localhost") ||
		net.ParseIP(host) != nil || host == hostOf(advertised)
}

func hostOf(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		host = addr
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
}

// Bearer returns the secret in the Authorization header, and whether there is one.
func Bearer(r *http.Request) (string, bool) {
	scheme, secret, ok := strings.Cut(r.Header.Get("Authorization"), " ")
	if !ok || !strings.EqualFold(scheme, "Bearer") {
		return "", false
	}
	return strings.TrimSpace(secret), true
}

// Query parses the request's query. It rejects unknown and repeated parameters, so that a misspelling is not
// silently ignored.
func Query(r *http.Request, known []string) (url.Values, error) {
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, fmt.Errorf("malformed query: %w", err)
	}
	for name, values := range query {
		if !slices.Contains(known, name) {
			what := "this endpoint takes none"
			if len(known) > 0 {
				what = "valid parameters are " + strings.Join(known, ", ")
			}
			return nil, fmt.Errorf("unknown parameter %s: %s", Quote(name), what)
		}
		if len(values) > 1 {
			return nil, fmt.Errorf("parameter %s appears %d times: pass it once", name, len(values))
		}
	}
	return query, nil
}

// CheckCluster returns an error if the request names another cluster. A node that has not joined yet has no ID
// to compare.
func CheckCluster(r *http.Request, status func() cluster.Status) error {
	name := r.Header.Get(adminapi.ClusterHeader)
	id := r.Header.Get(adminapi.ClusterIDHeader)
	if name == "" && id == "" {
		return nil
	}
	switch s := status(); {
	case name != "" && name != s.ClusterName:
		return fmt.Errorf("node %s belongs to cluster %s, not %s: use a node of that cluster", s.NodeID, s.ClusterName, Quote(name))
	case id != "" && s.ClusterID != "" && id != s.ClusterID:
		return fmt.Errorf("node %s belongs to cluster %s with ID %s, not %s: use a node of that cluster", s.NodeID, s.ClusterName, s.ClusterID, Quote(id))
	}
	return nil
}

// Leader returns the status code and JSON body of GET /v1/leader. The route needs no credentials, so it
// reveals nothing else.
func Leader(serving bool) (int, any) {
	if serving {
		return http.StatusOK, map[string]bool{"leader": true}
	}
	return http.StatusServiceUnavailable, map[string]string{"code": "not_leader", "error": "this node is not the leader"}
}

// Quote quotes and truncates untrusted input for an error message.
func Quote(s string) string {
	const most = 80
	if len(s) > most {
		s = Truncate(s, most) + "..."
	}
	return fmt.Sprintf("%q", s)
}

// Truncate cuts s to at most n bytes, at a character boundary.
func Truncate(s string, n int) string {
	if len(s) <= n {
		return s
	}
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n]
}

// ErrorLog rate-limits net/http's connection errors, which any unauthenticated client can trigger,
// to one line per second. It drops the error for a connection that its peer closes or resets, as
// TCP health checks do. Panics are always logged.
type ErrorLog struct {
	Out  *slog.Logger
	last atomic.Int64 // Unix seconds
}

func (l *ErrorLog) Write(line []byte) (int, error) {
	now := time.Now().Unix()
	if bytes.HasPrefix(line, []byte("http: panic")) || (!secure.EndsInHangup(string(line)) && l.last.Swap(now) != now) {
		l.Out.Warn(strings.TrimSpace(string(line)))
	}
	return len(line), nil
}

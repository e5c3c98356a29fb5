package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-lock/holdfast/internal/escape"
)

// errorBody is the body of every error response except those of the probes, which are plain text.
type errorBody struct {
	Error string `json:"error"`
	// For a change that only the leader can make: the leader, if known.
	Leader          string `json:"leader,omitempty"`
	LeaderAdminAddr string `json:"leader_admin_addr,omitempty"`
}

func writeError(w http.ResponseWriter, code int, format string, args ...any) {
	writeJSON(w, code, errorBody{Error: fmt.Sprintf(format, args...)})
}

// writeJSON writes v indented, because people read it as often as programs do. A write error means that
// the client has disconnected, so it is ignored.
func writeJSON(w http.ResponseWriter, code int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	enc := json.NewEncoder(escape.JSONWriter(w))
	enc.SetEscapeHTML(false)
	enc.SetIndent("", "  ")
	_ = enc.Encode(v)
}

// checkParams rejects unknown and repeated query parameters, so that a misspelled limit is not silently
// ignored.
func checkParams(w http.ResponseWriter, r *http.Request, known []string) bool {
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		writeError(w, http.StatusBadRequest, "malformed query: %v", err)
		return false
	}
	for name, values := range query {
		if !slices.Contains(known, name) {
			what := "this endpoint takes none"
			if len(known) > 0 {
				what = "valid parameters are " + strings.Join(known, ", ")
			}
			writeError(w, http.StatusBadRequest, "unknown parameter %s: %s", printable(name), what)
			return false
		}
		if len(values) > 1 {
			writeError(w, http.StatusBadRequest, "parameter %s appears %d times: pass it once", name, len(values))
			return false
		}
	}
	return true
}

// printable quotes and truncates untrusted input for an error message.
func printable(s string) string {
	const most = 80
	if len(s) > most {
		s = truncate(s, most) + "..."
	}
	return fmt.Sprintf("%q", s)
}

// truncate cuts s to at most n bytes, at a character boundary.
func truncate(s string, n int) string {
	if len(s) <= n {
		return s
	}
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n]
}

package admin

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/holdfast-lock/holdfast/cluster/internal/web"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

func writeError(w http.ResponseWriter, code int, format string, args ...any) {
	writeJSON(w, code, adminapi.ErrorBody{Error: fmt.Sprintf(format, args...)})
}

// writeJSON writes v indented, because people read it as often as programs do. A write error means that
// the client has disconnected, so it is ignored.
func writeJSON(w http.ResponseWriter, code int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = newEncoder(w).Encode(v)
}

func newEncoder(w io.Writer) *json.Encoder {
	enc := json.NewEncoder(escape.JSONWriter(w))
	enc.SetEscapeHTML(false)
	enc.SetIndent("", "  ")
	return enc
}

// isFinalStatus reports whether a code from another member is an HTTP status that can end a response.
func isFinalStatus(code int) bool { return code >= 200 && code <= 599 }

// checkParams rejects unknown and repeated query parameters, so that a misspelled limit is not silently
// ignored.
func checkParams(w http.ResponseWriter, r *http.Request, known []string) bool {
	_, err := web.Query(r, known)
	if err != nil {
		writeError(w, http.StatusBadRequest, "%v", err)
	}
	return err == nil
}

// printable quotes and truncates untrusted input for an error message.
func printable(s string) string { return web.Quote(s) }

// truncate cuts s to at most n bytes, at a character boundary.
func truncate(s string, n int) string { return web.Truncate(s, n) }

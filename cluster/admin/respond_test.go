package admin

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

func TestJSONEscapesHiddenCharacters(t *testing.T) {
	const controls = "\x1b\x7f\u009b\u202e\u2028"
	w := httptest.NewRecorder()
	writeJSON(w, http.StatusOK, adminapi.Lock{Key: controls})
	var got adminapi.Lock
	if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || got.Key != controls || strings.ContainsAny(w.Body.String(), controls) {
		t.Errorf("body %q, error %v", w.Body, err)
	}
}

package admin

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestJSONEscapesHiddenCharacters(t *testing.T) {
	const controls = "\x1b\x7f\u009b\u202e\u2028"
	w := httptest.NewRecorder()
	writeJSON(w, http.StatusOK, Lock{Key: controls})
	var got Lock
	if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || got.Key != controls || strings.ContainsAny(w.Body.String(), controls) {
		t.Errorf("body %q, error %v", w.Body, err)
	}
}

//go:build integration

package adminclient

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestMissingRouteIsAnOutage(t *testing.T) {
	for body, want := range map[string]string{
		`{"error": "unknown path /v1/x"}`: "HTTP 404: unknown path /v1/x",
		"a proxy's page":                  "HTTP 404: a proxy's page",
	} {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/status" {
				fmt.Fprint(w, `{"node": "n1", "role": "leader"}`)
			} else {
				http.Error(w, body, http.StatusNotFound)
			}
		}))
		t.Cleanup(srv.Close)
		check := func(list any, err error) {
			if !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), want) {
				t.Errorf("%T, %s: got %v, want %q", list, body, err, want)
			}
		}
		c, q := &Client{Endpoints: []string{srv.URL}}, Query{Limit: 1}
		check(c.Waiters(t.Context(), q))
		check(c.Clients(t.Context(), q))
		check(c.Contention(t.Context(), q))
		check(c.History(t.Context(), q))
		check(c.History(t.Context(), Query{Limit: 1, Node: "n1"}))
	}
}

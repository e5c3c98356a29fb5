//go:build integration

package adminclient

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestInitFindsTheNodeThatAcceptsIt(t *testing.T) {
	const (
		accepts   = http.StatusOK
		forbids   = http.StatusForbidden
		joinsOnly = http.StatusConflict
	)
	for _, c := range []struct {
		answers []int
		want    error
	}{
		{[]int{forbids, accepts}, nil},
		{[]int{forbids, forbids}, ErrForbidden},
		{[]int{joinsOnly, accepts}, ErrRefused},
	} {
		var client Client
		for i, code := range c.answers {
			srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/v1/status" {
					fmt.Fprintf(w, `{"node": "n%d", "role": "forming"}`, i+1)
					return
				}
				w.WriteHeader(code)
				fmt.Fprint(w, "{}")
			}))
			t.Cleanup(srv.Close)
			client.Endpoints = append(client.Endpoints, srv.URL)
		}

		if _, err := client.initOnce(t.Context()); !errors.Is(err, c.want) {
			t.Errorf("nodes that answer %v: got %v, want %v", c.answers, err, c.want)
		}
	}
}

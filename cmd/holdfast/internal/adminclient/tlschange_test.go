package adminclient

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/backup"
)

// A node refuses the first requests, as before a rollout has restarted it.
func TestRetryAwaitsTLSChange(t *testing.T) {
	const mismatch = "Client sent an HTTP request to an HTTPS server."
	for _, tc := range []struct {
		await bool
		code  int
		body  string
		want  error
	}{
		{true, http.StatusBadRequest, mismatch, nil},
		{false, http.StatusBadRequest, mismatch, ErrRefused},
		{true, http.StatusUnauthorized, "unknown secret", ErrRefused},
	} {
		var requests atomic.Int32
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if requests.Add(1) <= 2 {
				http.Error(w, tc.body, tc.code)
				return
			}
			fmt.Fprint(w, `{"role": "leader"}`)
		}))
		c := &Client{Endpoints: []string{srv.Listener.Addr().String()}, Timeout: time.Hour, AwaitTLSChange: tc.await}
		err := c.Retry(t.Context(), func() error {
			_, err := c.UsableNodes(t.Context())
			return err
		})
		if !errors.Is(err, tc.want) {
			t.Errorf("%+v: got %v", tc, err)
		}
		srv.Close()
	}
}

// A backup job that lists each node with and without TLS is served before and after the node's upgrade.
func TestBackupFromANodeThatIsListedWithAndWithoutTLS(t *testing.T) {
	node := func(applied, snapshotCode int) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/status" {
				fmt.Fprintf(w, `{"role": "leader", "applied_index": %d}`, applied)
				return
			}
			w.WriteHeader(snapshotCode)
			fmt.Fprint(w, snapshotCode)
		}
	}
	old := httptest.NewServer(node(1, http.StatusOK))
	defer old.Close()
	secured := httptest.NewTLSServer(node(1, http.StatusOK))
	defer secured.Close()
	anonymous := httptest.NewServer(node(2, http.StatusForbidden)) // it has answered later, so it is tried first
	defer anonymous.Close()
	trust := func() (*tls.Config, error) {
		return secured.Client().Transport.(*http.Transport).TLSClientConfig, nil
	}

	for name, endpoints := range map[string][]string{
		"before": {old.Listener.Addr().String(), old.URL},
		"after":  {secured.Listener.Addr().String(), anonymous.URL},
	} {
		c := &Client{Endpoints: endpoints, TLS: trust}
		var saved strings.Builder
		_, current, err := c.FetchBackup(t.Context(), func(s NodeStatus) (backup.Manifest, error) {
			return backup.Manifest{}, c.Download(t.Context(), s, &saved)
		})
		if err != nil || !current || saved.String() != "200" {
			t.Errorf("%s the upgrade: saved %q, current %v: %v", name, &saved, current, err)
		}
	}
}

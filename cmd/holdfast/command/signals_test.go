package command

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"os/signal"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/admin"
)

// A SIGHUP that was ignored at startup, as under nohup, stays ignored.
func TestIgnoredSIGHUPStaysIgnored(t *testing.T) {
	signal.Ignore(syscall.SIGHUP)
	defer signal.Reset(syscall.SIGHUP)
	if got := stopSignals(); slices.Contains(got, os.Signal(syscall.SIGHUP)) || !slices.Contains(got, os.Signal(syscall.SIGTERM)) {
		t.Errorf("caught: %v", got)
	}
}

// The only node receives a change and dies before it responds.
func TestLostResponseIsIndeterminate(t *testing.T) {
	var gone atomic.Bool
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			gone.Store(true)
		}
		if gone.Load() {
			panic(http.ErrAbortHandler)
		}
		_, _ = w.Write([]byte(`{"node": "n1", "role": "leader", "ready": true, "term": 2}`))
	}))
	defer srv.Close()
	o := &adminClient{admins: []string{srv.Listener.Addr().String()}, timeout: time.Second}
	_, err := o.change(context.Background(), "/v1/break", admin.Change{})
	if code, text := exitStatus(err); code != ExitIndeterminate {
		t.Errorf("code %d, want %d: %s", code, ExitIndeterminate, text)
	}
}

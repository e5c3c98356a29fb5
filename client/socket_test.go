//go:build integration

package client

// Tests with real sockets.

import (
	"context"
	"crypto/tls"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client/internal/script"
)

func TestOverTCP(t *testing.T) {
	g := newLoopbackGranter(t)
	cl := g.client(t)
	var wg sync.WaitGroup
	for range 100 {
		wg.Go(func() {
			for range 20 {
				acquireRelease(t, cl, "k")
			}
		})
	}
	wg.Wait()
}

func TestAllocations(t *testing.T) {
	g := newLoopbackGranter(t)
	cl := g.client(t)
	n := testing.AllocsPerRun(500, func() { acquireRelease(t, cl, "k") })
	t.Logf("%v objects per lock and unlock, the server's among them", n)
	if n > 5 { // normally 3, but sync.Pool drops items under the race detector
		t.Errorf("%v objects per lock and unlock", n)
	}
}

func TestAdminPortAsEndpoint(t *testing.T) {
	plain, secured := httptest.NewServer(nil), httptest.NewTLSServer(nil)
	defer plain.Close()
	defer secured.Close()
	for srv, conf := range map[*httptest.Server]*tls.Config{plain: nil, secured: {InsecureSkipVerify: true}} {
		_, err := Open(t.Context(), []string{srv.Listener.Addr().String()}, WithTLS(conf))
		wantErr(t, err, ErrUnavailable, ErrWrongAddress)
		if !strings.Contains(err.Error(), "admin port") {
			t.Error(err)
		}
	}
}

// scripted starts a scripted node.
func scripted(t *testing.T, config script.Config) *script.Node {
	config.ID = 1
	config.Epoch = 1
	config.Process = 1
	n, err := script.Listen("127.0.0.1:0", config, func(string, ...any) {})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Close)
	return n
}

// firstRequest waits for a request of the given kind.
func firstRequest(n *script.Node, kind string) *script.Request {
	for len(n.Requests(kind)) == 0 {
		time.Sleep(time.Millisecond)
	}
	return n.Requests(kind)[0]
}

func wantReset(t *testing.T, s *script.Session) {
	t.Helper()
	for !s.Ended() {
		time.Sleep(time.Millisecond)
	}
	if !s.ResetByClient() {
		t.Error("the connection was closed without a reset")
	}
}

// An aborted session is reset, which discards data in flight, so an abandoned request cannot arrive later.
func TestAbortedSessionIsReset(t *testing.T) {
	n := scripted(t, script.Config{})
	cl, err := Open(t.Context(), []string{n.Addr})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	ticket := cl.Submit("k")
	acquire := firstRequest(n, "A")
	cl.lock()
	ticket.call.session.abort(errNoReply)
	cl.unlock()
	wantReset(t, acquire.Session)
}

// A reset leaves no socket in TIME_WAIT, of which a client that polls a follower would collect thousands.
func TestFollowerConnectionIsReset(t *testing.T) {
	n := scripted(t, script.Config{Follower: true})
	ctx, cancel := context.WithCancel(t.Context())
	opening := background(func() error { _, err := Open(ctx, []string{n.Addr}); return err })
	wantReset(t, firstRequest(n, "P").Session)
	cancel()
	<-opening
}

package admin

import (
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/cluster/internal/web"
	"github.com/holdfast-lock/holdfast/internal/testutil/certtest"
)

// On a TLS port, health checks are not logged, and a lock client gets an HTTP error that it can recognize.
func TestConnectionsThatAreNotTLS(t *testing.T) {
	s := newSite(t)
	s.srv.h.cfg.TLS = certtest.New(t, slog.New(slog.DiscardHandler)).Port("n1", "127.0.0.1")
	var logged strings.Builder // read only after a connection has ended
	s.srv.ErrorLog.SetOutput(&web.ErrorLog{Out: slog.New(slog.NewTextHandler(&logged, nil))})
	closed := make(chan struct{}, 1)
	s.srv.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateClosed {
			closed <- struct{}{}
		}
	}
	addr := s.serve()
	for _, linger := range []int{0, -1} { // reset, close
		c := dial(t, addr).(*net.TCPConn)
		_ = c.SetLinger(linger)
		_ = c.Close()
		if <-closed; logged.Len() > 0 {
			t.Fatalf("a health check was logged: %s", &logged)
		}
	}
	c := dial(t, addr)
	_, _ = c.Write([]byte("H\x01binary\n"))
	if reply, _ := io.ReadAll(c); !strings.HasPrefix(string(reply), "HTTP/1.0 400") {
		t.Errorf("reply to a binary protocol: %q", reply)
	}
	if <-closed; logged.Len() == 0 {
		t.Error("bad input was not logged")
	}
}

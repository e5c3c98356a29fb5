package admin

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
)

// The delay counts from when the node caught up, applies only to followers, and never makes a node ready.
func TestReadyDelay(t *testing.T) {
	s := newSite(t)
	h := s.srv.h
	h.cfg.ReadyDelay = 35 * time.Second
	s.get("/readyz", http.StatusOK)
	s.node.status.Role = cluster.RoleFollower
	synctest.Test(t, func(t *testing.T) {
		expect := func(want int, text string) {
			t.Helper()
			if code, body, _ := s.do(http.MethodGet, "/readyz?verbose"); code != want || !strings.Contains(body, text) {
				t.Errorf("%d %q, want %d with %q", code, body, want, text)
			}
		}
		go h.delay.run(readyAt{s.node, time.Now().Add(time.Minute)}, nil)
		time.Sleep(time.Minute + 33500*time.Millisecond)
		expect(http.StatusServiceUnavailable, "waiting 2s more")
		time.Sleep(2 * time.Second)
		expect(http.StatusOK, "delay: ok")
		s.node.ready = errors.New("no leader is known")
		expect(http.StatusServiceUnavailable, "no leader is known")
	})
}

// readyAt is a node that catches up at a given time.
type readyAt struct {
	Node
	at time.Time
}

func (n readyAt) Ready() error {
	if time.Now().Before(n.at) {
		return errors.New("catching up")
	}
	return nil
}

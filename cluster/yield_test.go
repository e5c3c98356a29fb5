package cluster

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// To yield always made one caller a tenth slower, and beside programs that compute it halved the speed.
func TestWhenAFollowerYields(t *testing.T) {
	for _, c := range []struct {
		name        string
		size        int
		takes       time.Duration
		least, most int // yields among 1000 messages, a millisecond apart
	}{
		{"long entries", worthYielding, slowYield / 10, 999, 999},
		{"short ones", worthYielding - 1, 0, 0, 0},
		{"beside other work", worthYielding, 3 * slowYield, 2, 7},
	} {
		synctest.Test(t, func(t *testing.T) {
			yields := 0
			y := yielder{yield: func() { yields++; time.Sleep(c.takes) }}
			for range 1000 {
				y.answered([]*raft.Log{{Data: make([]byte, c.size)}})
				time.Sleep(time.Millisecond)
			}
			if yields < c.least || yields > c.most {
				t.Errorf("%s: %d yields, want %d to %d", c.name, yields, c.least, c.most)
			}
		})
	}
	for ip, want := range map[string]bool{"127.0.0.1": true, "::1": true, "10.0.0.1": false} {
		if y := newYielder(&net.TCPAddr{IP: net.ParseIP(ip)}); (y.yield != nil) != want {
			t.Errorf("a leader at %s is yielded to: %v", ip, !want)
		}
	}
}

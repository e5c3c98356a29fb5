package admin

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
)

// readyPollInterval is how often a starting node is checked for readiness.
const readyPollInterval = 100 * time.Millisecond

// readyDelay holds back a follower's /readyz for Config.ReadyDelay after the node first became ready.
//
// A node that restarts at a new address is ready as soon as the leader has resolved its name, but clients and
// the other followers may have the old address in their DNS caches. If an orchestrator stopped the leader
// then, the remaining nodes could be unable to elect another, or clients unable to reach it. The delay starts
// with readiness and not with the process, because the leader's contact shows that the new record is published.
// It also gives a large fleet of clients time to reconnect to the node.
//
// A leader is exempt. Otherwise a load balancer would have no backend after all nodes have started together.
type readyDelay struct {
	since atomic.Pointer[time.Time] // nil until the node has been ready
}

// run records when the node first becomes ready. It returns then, or when done is closed.
func (d *readyDelay) run(node Node, done <-chan struct{}) {
	for node.Ready() != nil {
		select {
		case <-done:
			return
		case <-time.After(readyPollInterval):
		}
	}

	now := time.Now()
	d.since.Store(&now)
}

// CheckReadyDelay returns an error while Config.ReadyDelay makes /readyz fail.
func (s *Server) CheckReadyDelay() error { return s.h.delay.check(s.h.cfg) }

func (d *readyDelay) check(cfg Config) error {
	left := cfg.ReadyDelay
	if since := d.since.Load(); since != nil {
		left -= time.Since(*since)
	}

	if left <= 0 || cfg.Node.Status().Role == cluster.RoleLeader {
		return nil
	}
	return fmt.Errorf("waiting %v more for DNS caches to expire and clients to return (--ready-delay)", left.Truncate(time.Second)+time.Second)
}

package client

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/internal/clientconf"
	"github.com/holdfast-lock/holdfast/wire"
)

// For a minute, the client's only way to a leader ends at another cluster.
func TestWaiterOutlastsStaleAddress(t *testing.T) {
	for name, stale := range map[string]string{"endpoint": "a:1", "next leader": "b:1"} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newNetwork(t, "a:1")
				cl, p := w.open(WithClusterName("prod"))
				patient := acquire(t.Context(), cl, "k", WithWait(time.Hour), WithRetry())
				p.expect(wire.OpAcquire)

				var requests atomic.Int32
				w.run("a:1", redirectTo("b:1"))
				w.runAs(stale, staging, counting(&requests))
				disconnect(cl)
				_, err := cl.Acquire(t.Context(), "other", WithWait(time.Minute))
				wantErr(t, err, ErrUnavailable, ErrWrongCluster)
				synctest.Wait()

				w.run(stale, obliging)
				if err := (<-patient).err; err != nil || requests.Load() > 0 {
					t.Errorf("%v; the other cluster got %d requests", err, requests.Load())
				}
			})
		})
	}
}

// Only an endpoint with the expected name shows that another one is stale, and not the name mistaken.
func TestOpenTellsStaleFromWrongEndpoints(t *testing.T) {
	for name, c := range map[string]struct {
		endpoints, leader string
		stale             bool
	}{
		"during an election":    {"own:1,other:1", "", true},
		"the leader's is stale": {"own:1,other:1", "other:1", true},
		"all are wrong":         {"other:1", "", false},
		"the rest is down":      {"down:1,other:1", "", false},
		"wrongly advertised":    {"own:1", "other:1", false},
		"two of the same name":  {"own:1,twin:1", "", false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newNetwork(t)
				w.run("own:1", redirectTo(c.leader))
				w.runAs("other:1", staging, obliging)
				w.runAs("twin:1", rebuilt, obliging)
				_, _, err := w.timeOpen(c.endpoints, WithClusterName("prod"))
				wantErr(t, err, ErrUnavailable, ErrWrongCluster)
				if errors.Is(err, clientconf.ErrStaleEndpoint) != c.stale {
					t.Errorf("%v; want stale: %v", err, c.stale)
				}
			})
		})
	}
}

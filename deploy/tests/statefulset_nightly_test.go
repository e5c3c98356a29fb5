//go:build integration && nightly

package tests

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

func (s *podSet) status(i int) (st adminapi.Status) {
	s.t.Helper()
	if code, err := s.get(s.host(i), "/v1/status", &st); err != nil || code != http.StatusOK {
		s.t.Fatalf("status of %s: %d %v", s.pod(i), code, err)
	}
	return st
}

// TestStatefulSetScales grows one node to three and then five, following docs/kubernetes.md. One pod
// returns with a new address and another without its volume. A lock stays held throughout.
func TestStatefulSetScales(t *testing.T) {
	t.Parallel()
	s := newPodSet(t, render(t, "kubernetes/single").set)
	s.env = relaxedTimeouts
	s.scale(1)
	ctx := context.Background()
	cl, err := client.Open(ctx, s.endpoints(), client.WithDialer(s.dial))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	lock, err := cl.Acquire(ctx, "held", client.WithLease(2*time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	renew := func(when string) {
		t.Helper()
		renewLock(t, lock, when)
	}

	// Switch to the larger set's environment first, then scale up.
	s.set = render(t, "kubernetes/plain").set
	s.remove(0)
	s.create(0)
	s.awaitHealthy()
	renew("with the new environment")
	s.scale(3)
	renew("with three nodes")
	s.scale(5)
	renew("with five nodes")

	s.remove(1)
	was := s.ips[s.host(1)]
	for n := 0; s.ips[s.host(1)] == was; n++ {
		if n > 0 { // Docker reused the address: occupy it with an unrelated node
			s.kill(1)
			unrelated := fmt.Sprint(s.prefix, "unrelated-", n)
			docker(t, "run", "-d", "--name", unrelated, "--network", s.prefix+"net", s.image, "serve", "--insecure",
				"--node-id", "s", "--peers", "s=s:7421", "--advertise-client-addr", "s:7420", "--advertise-admin-addr", "s:7422")
			defer docker(t, "rm", "-f", "-v", unrelated)
		}
		if n > 2 {
			t.Fatalf("%s keeps getting the address %s", s.pod(1), was)
		}
		s.create(1)
	}
	s.awaitHealthy()
	renew("with a new address")

	before := s.status(2).Incarnation
	s.kill(2)
	docker(t, "volume", "rm", s.volume(2))
	s.create(2)
	s.awaitHealthy()
	if after := s.status(2).Incarnation; after == before {
		t.Errorf("%s lost its volume but still has incarnation %s", s.pod(2), after)
	}
	renew("with a lost volume")

	// Scale down: remove each member with a command in the leader's pod, then delete its pod.
	for s.size > 3 {
		last := s.size - 1
		leader := s.awaitLeader(s.size, s.hosts()...).Leader.Node
		docker(t, "exec", s.prefix+leader, "/holdfast", "member", "remove", s.pod(last))
		s.remove(last)
		docker(t, "volume", "rm", s.volume(last))
		s.size--
		s.awaitHealthy()
	}
	renew("with three nodes again")
}

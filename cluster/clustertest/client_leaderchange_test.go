package clustertest

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/wire"
)

// TestWaitersKeepTheirOrder queues clients, and replaces the leader before they are served.
func TestWaitersKeepTheirOrder(t *testing.T) {
	t.Parallel()
	// The new leader subtracts the time that a client reports from the time at which it handles the request. A
	// stall between the two moves that client back by as much, so the clients must be further apart.
	const jobs, apart = 7, 1500 * time.Millisecond
	for name, fault := range map[string]func(*Node){"planned stop": (*Node).Stop, "kill -9": (*Node).Kill} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := Start(t, 3)
			token := c.Obtain("job", 255)
			grants := make([]*client.Ticket, jobs)
			for i := range grants {
				if i > 0 {
					At(time.Now().Add(apart))
				}
				cl, err := client.Open(t.Context(), strings.Split(c.Endpoints(), ","))
				if err != nil {
					t.Fatal(err)
				}
				defer cl.Close()
				// Readers are granted in one commit, in the order of the queue, which their tokens then show.
				grants[i] = cl.Submit("job", client.WithShared(), client.WithWait(time.Hour), client.WithRetry())
				awaitQueued(t, c, i+1)
			}
			fault(c.WaitLeader())
			c.WaitLeader()
			awaitQueued(t, c, jobs)
			c.Ask(wire.Request{Op: wire.OpRelease, Token: token, Text: []byte("job")})
			var tokens []uint64
			for _, grant := range grants {
				lock, err := grant.Result()
				if err != nil {
					t.Fatal(err)
				}
				tokens = append(tokens, lock.Token()-token)
			}
			if !slices.IsSorted(tokens) {
				t.Errorf("the waiters were served at positions %v", tokens)
			}
		})
	}
}

// TestRedirectToAnotherCluster gives a client one follower of "prod", whose leader advertises an address at
// which "staging" answers (etcd 7588).
func TestRedirectToAnotherCluster(t *testing.T) {
	t.Parallel()
	staging := New(t, 1)
	staging.Name = "staging"
	staging.Start()
	prod := New(t, 3, "--advertise-client-addr", staging.WaitLeader().Client)
	prod.Name = "prod"
	prod.Start()
	Eventually(t, func() error {
		for _, n := range prod.Nodes {
			before, err := n.Status()
			if err != nil || before.Role != "follower" || before.Leader.ClientAddr == "" {
				continue
			}
			cl, err := client.Open(t.Context(), []string{n.Client})
			if err == nil {
				cl.Close()
			}
			if errors.Is(err, client.ErrWrongCluster) && strings.Contains(err.Error(), `"prod"`) && strings.Contains(err.Error(), `"staging"`) {
				t.Log(err)
				return nil
			}
			if after := n.status(); after.Term == before.Term && after.Leader.ClientAddr != "" { // no election interfered
				t.Fatalf("got %v, want an error that names both clusters", err)
			}
		}
		return errors.New("no follower knows a leader")
	})
}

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

// TestWaitersKeepTheirOrder queues clients 50 ms apart, and replaces the leader before they are served.
func TestWaitersKeepTheirOrder(t *testing.T) {
	t.Parallel()
	const jobs = 8
	for name, fault := range map[string]func(*Node){"planned stop": (*Node).Stop, "kill -9": (*Node).Kill} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := Start(t, 3, briskTimeouts...)
			token := c.Obtain("job", 255)
			grants := make([]*client.Ticket, jobs)
			for i := range grants {
				cl, err := client.Open(t.Context(), strings.Split(c.Endpoints(), ","))
				if err != nil {
					t.Fatal(err)
				}
				defer cl.Close()
				// Readers are granted in one commit, in the order of the queue, which their tokens then show.
				grants[i] = cl.Submit("job", client.WithShared(), client.WithWait(time.Hour), client.WithRetry())
				awaitQueued(t, c, i+1)
				At(time.Now().Add(50 * time.Millisecond))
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
	prod := New(t, 3, append([]string{"--advertise-client-addr", staging.WaitLeader().Client}, briskTimeouts...)...)
	prod.Name = "prod"
	prod.Start()
	var follower *Node
	Eventually(t, func() error {
		for _, n := range prod.Nodes {
			if s, err := n.Status(); err == nil && s.Role == "follower" && s.Leader.ClientAddr != "" {
				follower = n
				return nil
			}
		}
		return errors.New("no follower knows a leader")
	})
	cl, err := client.Open(t.Context(), []string{follower.Client})
	if err == nil {
		cl.Close()
	}
	if !errors.Is(err, client.ErrWrongCluster) || !strings.Contains(err.Error(), `"prod"`) || !strings.Contains(err.Error(), `"staging"`) {
		t.Fatalf("got %v, want an error that names both clusters", err)
	}
	t.Log(err)
}

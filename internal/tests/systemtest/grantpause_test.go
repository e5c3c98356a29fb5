package systemtest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

func TestGrantPauseSurvivesLeadersAndRestarts(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		ctx := t.Context()
		holder := c.Client()
		renewed, err := holder.Acquire(ctx, "renewed")
		check(t, err)
		released, err := holder.Acquire(ctx, "released")
		check(t, err)
		_, err = holder.Acquire(ctx, "expired", client.WithoutRenewal())
		check(t, err)

		const pause = 40 * time.Second
		const leaderless = 10 * time.Second // an upper bound; the pause does not run down meanwhile
		begin := time.Now()
		c.PauseGrants(pause)
		rival := c.Client()
		var waiters sync.WaitGroup
		defer waiters.Wait()
		for _, key := range []string{"free", "released", "expired"} {
			waiters.Go(func() {
				_, err := rival.Acquire(ctx, key, client.WithWait(time.Minute), client.WithRetry())
				if took := time.Since(begin); err != nil || took < pause || took > pause+leaderless {
					t.Errorf("%s: after %v: %v; want a grant after %v", key, took, err, pause)
				}
			})
		}

		crash := func(nodes ...*Node) {
			for _, n := range nodes {
				n.Kill()
			}
			time.Sleep(time.Second)
			for _, n := range nodes {
				n.Start()
			}
		}
		const reason = "the cluster grants no new locks for another "
		for _, event := range []func(){
			func() { c.Transfer(c.Others(c.Leader())[0]) },
			func() { crash(c.Leader()) },
			func() { crash(c.Nodes...) },
			func() { check(t, released.Release(ctx)) },
		} {
			event()
			leader := c.WaitReady()
			_, err := rival.TryAcquire(ctx, "renewed")
			if !errors.Is(err, client.ErrBusy) || !strings.Contains(err.Error(), reason) {
				t.Errorf("the client reports %v", err)
			}
			request := strings.NewReader(`{"key": "other", "wait": "1s"}`)
			code, body, err := ReadResponse(c.HTTPClient().Post(c.URL(leader.HTTP, "/v1/acquire"), "application/json", request))
			if code != http.StatusTooManyRequests || !strings.Contains(body, reason) {
				t.Errorf("HTTP %d: %s, %v", code, body, err)
			}
		}

		time.Sleep(pause - time.Since(begin) - time.Second)
		if n := c.Leader().Parts().Cluster.Table().Len(); n != 1 {
			t.Errorf("%d grants near the end of the pause, want only the renewed one", n)
		}
		check(t, renewed.Err())
	})
}

// Campaigns retry after each delayed Busy. That must add nothing to the log, on which the renewals wait.
func TestCampaignsInAGrantPauseCostNoRenewal(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		held, err := c.Client().Acquire(t.Context(), "held", client.WithLease(3*time.Second))
		check(t, err)
		c.PauseGrants(time.Hour)

		const campaigns = 300
		rival := c.Client()
		ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
		defer cancel()
		var wg sync.WaitGroup
		for i := range campaigns {
			wg.Go(func() {
				err := rival.Campaign(ctx, fmt.Sprint("job", i), func(context.Context, uint64) error { return nil })
				if err == nil {
					t.Error("a campaign was elected")
				}
			})
		}
		wg.Wait()

		check(t, held.Err())
		if s := c.Leader().Parts().FrontEnd.Stats(); s.Busy != 2*campaigns || s.EntryOps > campaigns/10 {
			t.Errorf("%d Busy replies, and %d operations in the log", s.Busy, s.EntryOps)
		}
	})
}

// An HTTP/1.1 connection carries one request at a time, so refused acquires must leave a pool free for renewals.
func TestHTTPPoolRenewsInAGrantPause(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		pool := &http.Client{Transport: &http.Transport{DialContext: c.Net.Host(ClientHost).Dial, MaxConnsPerHost: 3}}
		defer pool.CloseIdleConnections()
		post := func(route, request string, want int) string {
			url := c.URL(c.Nodes[0].HTTP, "/v1/"+route)
			code, body, err := ReadResponse(pool.Post(url, "application/json", strings.NewReader(request)))
			if code != want {
				t.Errorf("%s %s: HTTP %d, want %d: %s, %v", route, request, code, want, body, err)
			}
			return body
		}

		var grant struct{ Token string }
		granted := post("acquire", `{"key": "held", "lease": "5s"}`, http.StatusOK)
		check(t, json.Unmarshal([]byte(granted), &grant))
		c.PauseGrants(30 * time.Second)

		var callers sync.WaitGroup
		defer callers.Wait()
		callers.Go(func() { post("acquire", `{"key": "outlasts the pause", "wait": "2m"}`, http.StatusOK) })
		for range 5 {
			post("renew", fmt.Sprintf(`{"key": "held", "token": %q, "lease": "5s"}`, grant.Token), http.StatusOK)
			for range 5 {
				callers.Go(func() { post("acquire", `{"key": "new", "wait": "5s"}`, http.StatusTooManyRequests) })
				time.Sleep(200 * time.Millisecond)
			}
		}
	})
}

// Schedulers skip a job in silence after a timeout, so the delay of Busy must not cause one in the client.
func TestNoTimeoutInAGrantPause(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		c.PauseGrants(time.Hour)
		cl := c.Client(client.WithSessions(1))
		var tickets []*client.Ticket
		wantBusy := func(when string) {
			for i, ticket := range tickets {
				_, err := ticket.Result()
				if !errors.Is(err, client.ErrBusy) {
					t.Fatalf("%s: acquire %d: %v", when, i, err)
				}
			}
			tickets = nil
		}

		for range 9000 {
			tickets = append(tickets, cl.Submit("k", client.WithWait(time.Second)))
		}
		wantBusy("more acquires than a session carries")

		for end := 100 * time.Microsecond; end < time.Second; end += end / 10 {
			tickets = append(tickets, cl.Submit("k", client.WithWait(time.Second+end)))
		}
		time.Sleep(time.Second)
		c.Transfer(c.Others(c.Leader())[0])
		wantBusy("waits that end during a leadership transfer")
	})
}

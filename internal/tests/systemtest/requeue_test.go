package systemtest

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/testutil/memnet"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// Readers that are queued behind a writer stay behind it, whichever of them finds the next leader first.
func TestReadersStayBehindAWriter(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*Node){
		"planned stop": (*Node).Stop, "kill -9": (*Node).Kill, "power loss": (*Node).PowerOff,
		"slow disk": func(n *Node) { slowFsync(nil, n) },
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				old := c.Leader()
				holder, err := c.Client().Acquire(t.Context(), "doc", client.WithShared())
				check(t, err)
				c.Net.SetLatency("far", memnet.Any, 5*time.Millisecond) // so the readers are back first
				writer := c.Client(client.WithDialer(c.Net.Host("far").Dial)).Submit("doc", client.WithRetry())
				var readers []*client.Ticket
				for range 4 {
					time.Sleep(3 * Prompt)
					readers = append(readers, c.Client().Submit("doc", client.WithShared(), client.WithRetry()))
				}
				awaitWaiters(t, Prompt, old.Dial(), "doc", 1+len(readers))
				fault(old)
				conn := c.WaitLeader(old).Dial()
				time.Sleep(time.Second)
				awaitWaiters(t, 0, conn, "doc", 1+len(readers))
				check(t, holder.Release(t.Context()))
				lock, err := writer.Result()
				check(t, err)
				check(t, lock.Release(t.Context()))
				for _, reader := range readers {
					_, err := reader.Result()
					check(t, err)
				}
			})
		})
	}
}

// HTTP callers that follow redirects keep their order and their total wait across two leadership transfers.
func TestHTTPWaitersKeepTheirPlaces(t *testing.T) {
	t.Parallel()
	const waiters, wait = 8, 15 * time.Second
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		old := c.Leader()
		conn := old.Dial()
		token := conn.Lock("job", 255)
		conn.Lock("never", 255)
		begin := time.Now()
		timedOut, watched := make(chan string, 1), make(chan time.Duration, 1)
		go func() { timedOut <- acquireOverHTTP(old, `{"key":"never","wait":"15s"}`) }()
		var listing struct{ Version string }
		_, body, err := ReadResponse(c.HTTPClient().Get(c.URL(old.HTTP, "/v1/holders?key=never")))
		check(t, errors.Join(err, json.Unmarshal([]byte(body), &listing)))
		go func() {
			_, _, _ = ReadResponse(c.HTTPClient().Get(c.URL(old.HTTP, "/v1/holders?key=never&wait=15s&version="+listing.Version)))
			watched <- time.Since(begin)
		}()
		var grants [waiters]chan string
		for i := range grants {
			grants[i] = make(chan string, 1)
			// Readers are granted in one commit, in the order of the queue, which their slots then show.
			go func() { grants[i] <- acquireOverHTTP(old, `{"key":"job","wait":"1h","shared":true}`) }()
			time.Sleep(Prompt)
		}
		for _, next := range c.Others(old) {
			time.Sleep(6 * time.Second)
			c.Transfer(next)
		}
		time.Sleep(time.Second)
		release(c.Leader().Dial(), "job", token)
		for i, grant := range grants {
			contains(t, <-grant, "200 from "+c.Leader().HTTP, fmt.Sprintf(`"slot":%d,`, i))
		}
		contains(t, <-timedOut, "409 from", "within the wait of 15s")
		for _, took := range []time.Duration{time.Since(begin), <-watched} {
			if took < wait || took > wait+2*Prompt {
				t.Errorf("a wait of %v took %v", wait, took)
			}
		}
	})
}

// A former leader with a slow disk applies its successor's Takeover late. It redirects its waiters all the same.
func TestSlowFormerLeaderRedirectsHTTPWaiters(t *testing.T) {
	t.Parallel()
	for name, handsOver := range map[string]bool{"handover": true, "leader transfer": false} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Tune: func(cfg *node.Config) { cfg.Cluster.LeaderHandover = handsOver }}, func(t *testing.T, c *Cluster) {
				old := c.Leader()
				token, granted := old.Dial().Lock("job", 255), make(chan string, 1)
				go func() { granted <- acquireOverHTTP(old, `{"key":"job","wait":"1h"}`) }()
				awaitWaiters(t, Prompt, old.Dial(), "job", 1)
				if slowFsync(c, old); !handsOver {
					check(t, old.Change("/v1/leader/transfer", adminapi.Change{}))
				}
				next := c.WaitLeader(old)
				time.Sleep(time.Second)
				release(next.Dial(), "job", token)
				contains(t, <-granted, "200 from "+next.HTTP)
			})
		})
	}
}

func TestHTTPTimeAlreadyWaited(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		c.Leader().Dial().Lock("job", 255)
		follower := c.Others(c.Leader())[0]
		for waited, want := range map[string]struct {
			status int
			after  time.Duration
		}{
			"4000": {http.StatusConflict, 6 * time.Second}, "86400000": {http.StatusConflict, 0},
			"86400001": {http.StatusBadRequest, 0}, "-1": {http.StatusBadRequest, 0}, "1&waited_ms=2": {http.StatusBadRequest, 0},
		} {
			begin, request := time.Now(), strings.NewReader(`{"key":"job","wait":10}`)
			status, body, err := ReadResponse(c.HTTPClient().Post(c.URL(follower.HTTP, "/v1/acquire?waited_ms="+waited), "application/json", request))
			if took := time.Since(begin); err != nil || status != want.status || took < want.after || took > want.after+Prompt {
				t.Errorf("waited_ms=%s: %d %s after %v: %v", waited, status, body, took, err)
			}
		}
	})
}

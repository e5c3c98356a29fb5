package httpapi

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

func TestAcquireRenewRelease(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := newSite(t)
		token := s.do("acquire", `{"key":"k","value":"<v>","label":"job 7"}`).want(200, `"slot":0,"lease_ms":15000,`).json["token"].(string)
		s.do("acquire", `{"key":"k","wait":0}`).fails(timeout)
		s.do("acquire", `{"key":"k","wait":"20ms"}`).fails(timeout, "20ms")
		s.do("renew", `{"key":"k","lease":"1h","token":`+token+`}`).want(200, `{"lease_ms":3600000}`)
		s.do("holders?key=k", "").want(200, `"token":"`+token+`"`, `"limit":1,"shared":false,"remaining_ms":3`, `"label":"job 7","value":"<v>"`)
		grant := `"key":"k","token":"` + token + `"`
		s.do("release", `{`+grant+`,"delay":60}`).want(200)
		s.do("holders?key=k", "").want(200, `"released":true`)
		s.do("release", `{`+grant+`}`).fails(notHeld)
		s.do("renew", `{`+grant+`,"lease":5}`).fails(notHeld)

		for slot := range 2 {
			s.do("acquire", `{"key":"pool","limit":2}`).want(200, fmt.Sprint(`"slot":`, slot))
			s.do("acquire", `{"key":"rw","shared":true}`).want(200)
		}
		s.do("acquire", `{"key":"pool","limit":2,"wait":0}`).fails(timeout)
		s.do("holders?key=rw", "").want(200, `"limit":0,"shared":true`, `"label":"http"`, `"total":2`)
		s.do("holders?key=free", "").want(200, `"holders":[]`)
	})
}

func TestDefaultsAreThoseOfTheClient(t *testing.T) {
	req := acquire(&fields{})
	if int64(req.WaitMS) != client.DefaultWait.Milliseconds() || int64(req.LeaseMS) != client.DefaultLease.Milliseconds() {
		t.Errorf("wait %d ms, lease %d ms", req.WaitMS, req.LeaseMS)
	}
}

// The wait outlasts the timeouts for reading and writing, and is reported as no longer than it was.
func TestWaiterIsGranted(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := newSite(t)
		limits := frontend.DefaultConfig()
		wait := max(limits.FrameTimeout, limits.WriteTimeout) + time.Second
		grant, sent := s.acquire("k"), time.Now()
		waiter := s.send("acquire", `{"key":"k"}`)
		s.awaitWaiters(1)
		time.Sleep(wait)
		s.do("release", "{"+grant+"}").want(200)
		waited, err := strconv.ParseInt(waiter.response().want(200).field("waited_ms"), 10, 64)
		if least, most := wait.Milliseconds(), time.Since(sent).Milliseconds(); err != nil || waited < least || waited > most {
			t.Errorf("waited_ms is %d (%v), want %d to %d", waited, err, least, most)
		}
	})
}

func TestDisconnectLeavesTheQueue(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := newSite(t)
		grant := s.acquire("k")
		version := s.do("holders?key=k", "").field("version")
		closed, halfClosed := s.send("acquire", `{"key":"k","wait":"1h"}`), s.send("acquire", `{"key":"k","wait":"1h"}`)
		poll := s.send("holders?key=k&wait=1h&version="+version, "")
		s.awaitWaiters(3)
		must(t, errors.Join(closed.Close(), poll.Close(), halfClosed.CloseWrite()))
		s.awaitWaiters(0)
		halfClosed.response().fails(indeterminate)
		s.do("release", "{"+grant+"}").want(200)
		s.acquire("k")
	})
}

func TestUndeliveredGrantIsReleased(t *testing.T) {
	for name, lose := range map[string]func(*site, pending){
		"the write fails": func(s *site, _ pending) { s.failWrites.Store(true) },
		"the caller leaves during the commit": func(s *site, p pending) {
			p.Close()
			s.await(func(st frontend.Stats) bool { return st.Sessions == 0 })
		},
	} {
		bubble.RunSub(t, name, func(t *testing.T) {
			s := newSite(t)
			s.node.Set(true, nil)
			p := s.send("acquire", `{"key":"k","lease":"1h"}`)
			s.await(func(st frontend.Stats) bool { return st.Entries == 1 })
			lose(s, p)
			s.node.Set(false, nil)
			s.await(func(st frontend.Stats) bool { return st.Granted == 1 && st.Sessions == 0 })
			must(t, s.front.Alive(patience)) // the sequencer has finished with the grant
			if n := s.front.Stats().Orphans; n != 1 {
				t.Fatalf("%d orphans, want 1", n)
			}
			s.await(func(st frontend.Stats) bool { return st.Released == 1 })
			s.failWrites.Store(false)
			s.acquire("k")
		})
	}
}

func TestDeliveredGrantOutlivesItsConnection(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := newSite(t)
		for i := range 50 {
			p := s.send("acquire", fmt.Sprintf(`{"key":"k%d","lease":"1h"}`, i))
			p.response().want(200)
			p.Close()
		}
		s.await(func(st frontend.Stats) bool { return st.Sessions == 0 })
		if st := s.front.Stats(); st.Orphans != 0 || s.node.table.Len() != 50 {
			t.Errorf("%d orphans and %d grants, want 0 and 50", st.Orphans, s.node.table.Len())
		}
	})
}

func TestCommitOutcomes(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		for outcome, want := range map[error]failure{fsm.ErrNotExecuted: noLeader, fsm.ErrUnknown: indeterminate} {
			for path, body := range map[string]string{
				"acquire": `{"key":"k","wait":0}`, "renew": `{"key":"k","token":1,"lease":1}`, "release": `{"key":"k","token":1}`,
			} {
				s := newSite(t)
				s.node.Set(false, outcome)
				s.do(path, body).fails(want)
			}
		}
	})
}

func TestFollower(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := newSite(t)
		s.do("leader", "").want(200, `{"leader":true}`)
		s.front.Follow()
		if r := s.do("acquire", `{"key":"k"}`).fails(noLeader); r.Header.Get("Retry-After") == "" {
			t.Error("no Retry-After")
		}
		s.follow("")
		s.do("acquire", `{"key":"k"}`).fails(noLeader, "n2", "--http-addr")
		s.follow("[fd00::2]:7423")
		s.do("leader", "").want(503, notLeader.code)
		if to := s.do("holders?key=a%2Bb%26", "").fails(notLeader).Header.Get("Location"); to != "http://[fd00::2]:7423/v1/holders?cluster_id=01&key=a%2Bb%26" {
			t.Errorf("redirected to %s", to)
		}
		s.front.Lead(1, 0)
		s.acquire("k") // on the connection that was redirected
	})
}

// On every route, a redirect is executed in its own cluster and in no other (etcd 7588).
func TestRedirectStaysInItsCluster(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		follower, leader := newSite(t), newSite(t)
		follower.front.Follow()
		follower.follow("n2:7423")
		for path, body := range map[string]string{
			"acquire": `{"key":"k"}`, "renew": `{"key":"x","token":1,"lease":9}`, "release": `{"key":"x","token":1}`, "holders?key=k": "",
		} {
			location := follower.do(path, body).fails(notLeader).Header.Get("Location")
			redirected := strings.TrimPrefix(location, "http://n2:7423/v1/")
			if again := follower.do(redirected, body).fails(notLeader).Header.Get("Location"); again != location {
				t.Errorf("%s was redirected to %s", location, again)
			}
			applied := leader.node.table.AppliedIndex()
			leader.node.with(func() { leader.node.status.ClusterID = "02" })
			leader.do(redirected, body).fails(wrongCluster, "01", "02", "--advertise-http-addr")
			leader.do(redirected+"&cluster_id=02", body).fails(badRequest)
			leader.do(redirected+"&%", body).fails(badRequest)
			leader.node.with(func() { leader.node.status.ClusterID = "" })
			leader.do(redirected, body).fails(noLeader)
			if path == "acquire" && leader.node.table.AppliedIndex() != applied {
				t.Error("another cluster executed the request")
			}
			leader.node.with(func() { leader.node.status.ClusterID = "01" })
			if r := leader.do(redirected, body); strings.Contains(body, "token") {
				r.fails(notHeld)
			} else if r.StatusCode != http.StatusOK {
				t.Errorf("%s: %s", location, r.Status)
			}
		}
	})
}

func TestShutdownRedirectsWaiters(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := newSite(t)
		s.acquire("k")
		waiter, silent := s.send("acquire", `{"key":"k"}`), s.dial(s.addr)
		s.await(func(st frontend.Stats) bool { return st.Waiters == 1 && st.Sessions == 3 })
		s.follow("n2:7423")
		s.shutdown()
		waiter.response().fails(notLeader, "http://n2:7423/v1/acquire")
		silent.closed()
	})
}

func TestLongPoll(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := newSite(t)
		version := s.do("holders?key=k&version=&wait=1h", "").want(200).field("version")
		s.do("holders?key=k&wait=0.01&version="+version, "").want(200, `"version":"`+version+`"`)
		poll := s.send("holders?key=k&wait=1h&version="+version, "")
		s.awaitWaiters(1)
		s.acquire("k")
		poll.response().want(200, `"total":1`)
	})
}

func TestHoldersArePaged(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const n = 40
		s := newSite(t)
		for range n {
			s.do("acquire", `{"key":"k","shared":true,"lease":"1h","value":"`+strings.Repeat("v", 1024)+`"}`).want(200)
		}
		tokens, pages := map[any]bool{}, 0
		for after, more := "", true; more; pages++ {
			page := s.do("holders?key=k&after="+after, "").want(200, fmt.Sprint(`"total":`, n))
			for _, h := range page.json["holders"].([]any) {
				tokens[h.(map[string]any)["token"]] = true
			}
			after, more = page.json["next"].(string)
		}
		if len(tokens) != n || pages < 2 {
			t.Errorf("%d holders on %d pages, want %d on several", len(tokens), pages, n)
		}
	})
}

func TestServerLimits(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := newSite(t, func(c *frontend.Config) { c.MaxGrants, c.MaxLease = 1, time.Hour })
		s.do("acquire", `{"key":"k","lease":"2h"}`).fails(badRequest, "--max-lease")
		s.acquire("k")
		s.do("acquire", `{"key":"other"}`).fails(busy, "--max-grants")
	})
}

func TestSessionLimitsAreShared(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		for flag, limit := range map[string]func(*frontend.Config){
			"(--max-sessions)":             func(c *frontend.Config) { c.MaxSessions = 2 },
			"(--max-sessions-per-address)": func(c *frontend.Config) { c.MaxSessionsPerAddress = 2 },
		} {
			s := newSite(t, limit)
			s.dial(s.clientAddr)
			first := s.send("acquire", `{"key":"k"}`)
			first.response().want(200)
			s.await(func(st frontend.Stats) bool { return st.Sessions == 2 })
			refused := s.send("acquire", `{"key":"other"}`)
			refused.response().fails(busy, flag)
			refused.closed()
			s.dial(s.clientAddr).closed()
			first.Close()
			s.await(func(st frontend.Stats) bool { return st.Sessions == 1 && st.SessionsTurnedAway == 2 })
			s.acquire("other")
		}
	})
}

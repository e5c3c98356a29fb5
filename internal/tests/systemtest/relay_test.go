package systemtest

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// A follower's admin port is enough to read what only the leader knows, with or without authentication.
func TestReadThroughAnotherNode(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]Config{"plain": {}, "TLS": {TLS: true}} {
		t.Run(name, func(t *testing.T) {
			Run(t, cfg, func(t *testing.T, c *Cluster) {
				leader := c.Leader()
				follower, other := c.Others(leader)[0], c.Others(leader)[1]
				cl := c.Client()
				for i := range 200 { // more than fits a control message
					_, err := cl.Acquire(t.Context(), strings.Repeat("k", 301+i))
					check(t, err)
				}
				waiter := cl.Submit(strings.Repeat("k", 301), client.WithWait(time.Minute))
				defer waiter.Cancel()
				time.Sleep(time.Second)

				for _, n := range c.Nodes {
					var st adminapi.Status
					follower.GetJSON("/nodes/"+n.ID+"/v1/status", &st)
					if st.Node != n.ID || (st.Waiters == 1) != (n == leader) {
						t.Errorf("asked for %s, got %s with %d waiters", n.ID, st.Node, st.Waiters)
					}
				}
				var locks adminapi.LockList
				follower.GetJSON("/nodes/"+leader.ID+"/v1/locks?limit=199", &locks)
				if len(locks.Locks) != 199 || locks.Stale {
					t.Errorf("listed %d locks, stale: %v", len(locks.Locks), locks.Stale)
				}

				_, page := follower.Get("/")
				link := regexp.MustCompile(`href="([^"]*)">` + leader.ID + `, the leader`).FindStringSubmatch(page)
				if link == nil {
					t.Fatal("the follower's page has no link to the leader")
				}
				if _, page = follower.Get(strings.TrimPrefix(link[1], ".")); !strings.Contains(page, "Node <strong>"+leader.ID) {
					t.Errorf("%s is not the leader's page: %.300s", link[1], page)
				}

				other.Kill()
				for path, want := range map[string]int{
					"/nodes/" + other.ID + "/v1/status":                          http.StatusBadGateway,
					"/nodes/n9/v1/status":                                        http.StatusNotFound,
					"/nodes/" + leader.ID + "/v1/snapshot":                       http.StatusNotFound,
					"/nodes/" + leader.ID + "/v1/leader/transfer":                http.StatusNotFound,
					"/nodes/" + leader.ID + "/nodes/" + follower.ID + "/metrics": http.StatusNotFound,
					"/nodes/" + leader.ID + "/v1/locks?limit=0":                  http.StatusBadRequest,
				} {
					if code, body := follower.Get(path); code != want {
						t.Errorf("%s: %d %s, want %d", path, code, body, want)
					}
				}
			})
		})
	}
}

// A follower's overview leads with the lock that has waiters, although many locks are older.
func TestFollowerShowsTheStuckLock(t *testing.T) {
	t.Parallel()
	Run(t, Config{TLS: true}, func(t *testing.T, c *Cluster) {
		leader, cl := c.Leader(), c.Client()
		follower, other := c.Others(leader)[0], c.Others(leader)[1]
		for _, key := range strings.Fields("a b c d e f jammed") {
			_, err := cl.Acquire(t.Context(), key, client.WithLease(time.Minute))
			check(t, err)
		}
		waiter := c.Client().Submit("jammed", client.WithWait(time.Minute))
		defer waiter.Cancel()
		shows := func(pattern string) {
			t.Helper()
			_, page := follower.Get("/")
			section := regexp.MustCompile(`(?s)<section id="stuck".*?</section>`).FindString(page)
			if !regexp.MustCompile("(?s)" + pattern).MatchString(section) {
				t.Fatalf("want %s in %s", pattern, section)
			}
		}
		const stuckFirst = `with waiters first.*>jammed<.*>1</span>.*>a<.*>0</td>`
		time.Sleep(time.Second)
		shows(stuckFirst)

		other.PowerOff()
		time.Sleep(time.Second)
		shows(stuckFirst)

		leader.PowerOff()
		shows(`locks with waiters may be missing.*>a<`)
	})
}

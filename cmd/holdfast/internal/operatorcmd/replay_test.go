package operatorcmd

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// loseQuorum takes the lock "long", and leaves a node without data, one that has restarted, and one that has kept
// running. They are listed in that order, and have no leader.
func loseQuorum(t *testing.T, c *virtual.Cluster) (wiped, restarted, survivor *virtual.Node) {
	_, err := c.Client().Acquire(t.Context(), "long", client.WithLease(time.Hour), client.WithoutRenewal())
	if err != nil {
		t.Fatal(err)
	}
	wiped, restarted, survivor = c.Nodes[0], c.Nodes[1], c.Nodes[2]
	c.WaitApplied(restarted)
	c.WaitApplied(survivor)

	c.Isolate(survivor)
	wiped.Kill()
	wiped.WipeDisk()
	restarted.Kill()
	wiped.Start()
	restarted.Start()
	time.Sleep(10 * time.Second)
	return wiped, restarted, survivor
}

func TestCommandsNeedAReplayedLog(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		wiped, restarted, survivor := loseQuorum(all.t, c)
		all.exits(0, "locks", `^long `, "reported by n3")
		all.exits(0, "top", `^1 held .* reported by n3`, `^long `)
		all.exits(0, "history long", "still held")

		survivor.Kill()
		for _, line := range []string{"locks", "locks -o json", "locks --timeout 3s", "top", "history long", "history --since 1h", "clients"} {
			out := all.exits(exit.Unavailable, line, "n2 has not replayed its log")
			out += all.at(wiped).exits(exit.Unavailable, line, "n1 has not joined a cluster")
			if out != "" {
				all.t.Errorf("%s printed %q", line, out)
			}
		}
		all.at(restarted).exits(0, "history long --ended released")
		all.at(restarted).exits(0, "member list")
	})
}

// No route or page may claim that a held lock is free, at any moment from a node's start to the end of its replay.
func TestNoReadShowsAnIncompleteTable(t *testing.T) {
	claims := map[string]*regexp.Regexp{
		"/v1/locks":            regexp.MustCompile(`"total": 0`),
		"/v1/history?key=long": regexp.MustCompile(`"held": \[\]`),
		"/v1/history?since=1h": regexp.MustCompile(`"held": \[\]`),
		"/v1/clients":          regexp.MustCompile(`"total": 0`),
		"/":                    regexp.MustCompile(`No lock is held|Locks held</dt><dd>0`),
		"/locks":               regexp.MustCompile(`No lock is held|Locks held <span class="quiet number">0`),
		"/history?key=long":    regexp.MustCompile(`The key is free|No matching grant`),
	}
	operate(t, func(all operator, c *virtual.Cluster) {
		t := all.t
		wiped, restarted, survivor := loseQuorum(t, c)
		refusals := func(n *virtual.Node) (count int) {
			for path, claim := range claims {
				code, body := n.Get(path)
				refused := strings.Contains(body, "does not know which locks are held")
				wantCode := http.StatusOK
				if refused && strings.HasPrefix(path, "/v1/") {
					wantCode = http.StatusServiceUnavailable
				}
				if code != wantCode || claim.MatchString(body) {
					t.Fatalf("%s on %s: status %d, and it claims %q", path, n.ID, code, claim.FindString(body))
				}
				if refused {
					count++
				}
			}
			return count
		}
		for n, want := range map[*virtual.Node]int{wiped: len(claims), restarted: len(claims), survivor: 0} {
			if got := refusals(n); got != want {
				t.Errorf("%s refuses %d reads, want %d", n.ID, got, want)
			}
		}

		c.Net.Heal()
		for end := time.Now().Add(time.Minute); refusals(wiped)+refusals(restarted) > 0; time.Sleep(10 * virtual.DiskLatency) {
			if time.Now().After(end) {
				t.Fatal("the nodes still refuse")
			}
		}
	})
}

package systemtest

import (
	"fmt"
	"html"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// onPage returns the first group of each match on a node's page.
func onPage(n *virtual.Node, path, pattern string) (groups []string) {
	_, body := n.Get(path)
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(body, -1) {
		groups = append(groups, html.UnescapeString(m[1]))
	}
	return groups
}

func TestEveryOverviewHasTheOldestLocksWithWaiters(t *testing.T) {
	t.Parallel()
	virtual.Run(t, virtual.Config{}, func(t *testing.T, c *virtual.Cluster) {
		conn := c.Leader().Dial()
		hold := func(key string, waiters uint32) {
			conn.Lock(key, 250)
			for i := range waiters {
				conn.Queue(key, 250, 10, i+1)
			}
		}
		for i := range 6 {
			hold(fmt.Sprint("idle", i), 0)
		}
		hold("stuck", 1)
		for i := range 20 {
			hold(fmt.Sprint("busy", i), 2)
		}
		time.Sleep(time.Second)

		for _, n := range c.Nodes {
			stuck := onPage(n, "/", `(?s)(<section id="stuck".*?</section>)`)[0]
			got := regexp.MustCompile(`key=\w+`).FindAllString(stuck, -1)
			if want := strings.Fields("key=stuck key=busy0 key=busy1 key=busy2 key=busy3"); !slices.Equal(got, want) {
				t.Errorf("%s lists %q", n.ID, got)
			}
		}
	})
}

func TestEventOfABreakByPrefixLeadsToItsHistory(t *testing.T) {
	t.Parallel()
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		n := c.Leader()
		token := n.Dial().Lock("jobs/a", 250)
		if err := n.Change("/v1/locks/break-all", adminapi.Change{Prefix: "jobs/", ThroughToken: fmt.Sprint(token)}); err != nil {
			t.Fatal(err)
		}
		links := onPage(n, "/", `<a href="([^"]*)">history</a>`)
		if len(links) != 1 || len(onPage(n, "/"+links[0], `(kind broken)`)) != 1 {
			t.Errorf("the event's links are %q", links)
		}
	})
}

func TestPagesSayWhatTheyLeaveOut(t *testing.T) {
	t.Parallel()
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		n := c.Leader()
		cl := c.Client()
		acquire := func(count int) (locks []*client.Lock) {
			for range count {
				lock, err := cl.Acquire(t.Context(), "seats", client.WithShared(), client.WithLease(time.Hour))
				if err != nil {
					t.Fatal(err)
				}
				locks = append(locks, lock)
			}
			return locks
		}
		early := acquire(250)
		time.Sleep(time.Second)
		then := time.Now().UTC().Format(time.RFC3339Nano)
		time.Sleep(time.Second)
		acquire(40)
		for _, lock := range early[:130] {
			if err := lock.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
		}

		for _, keys := range []string{"", "&key=seats", "&prefix=s"} {
			path := "/history?" + url.Values{"since": {then}, "until": {then}}.Encode() + keys
			note := strings.Join(onPage(n, path, `id="left-out"[^>]*>(.*)`), "")
			if !strings.Contains(note, "still held</a>: 20.") || !strings.Contains(note, "have 30 more") {
				t.Errorf("%s says %q", path, note)
			}
		}

		for i := range 102 {
			if err := c.Client(client.WithLabel(fmt.Sprint("client", i))).Ping(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if got := onPage(n, "/clients", `the busiest (\d+ of \d+) clients`); !slices.Equal(got, []string{"100 of 103"}) {
			t.Errorf("the page says that it lists %q clients", got)
		}
	})
}

func TestEveryPageHasTheEndOfAPause(t *testing.T) {
	t.Parallel()
	virtual.Run(t, virtual.Config{}, func(t *testing.T, c *virtual.Cluster) {
		if err := c.Leader().Change("/v1/pause", adminapi.Change{PauseMS: new(time.Hour.Milliseconds())}); err != nil {
			t.Fatal(err)
		}
		end := time.Now().Add(time.Hour)
		time.Sleep(10 * time.Second)

		n := c.Others(c.Leader())[0]
		pages := []string{"/", "/locks", "/jobs", "/clients", "/history"}
		for _, page := range pages {
			until, err := time.Parse(time.RFC3339, strings.Join(onPage(n, page, `Grants are paused until <time datetime="([^"]*)"`), ""))
			if err != nil || until.Sub(end).Abs() > 2*time.Second {
				t.Errorf("%s says that the pause ends at %v, want %v: %v", page, until, end, err)
			}
		}

		for _, other := range c.Others(n) {
			other.Kill()
		}
		time.Sleep(time.Minute)
		for _, page := range pages {
			got := onPage(n, page, `(paused until|for another|with 59m\d+s left|does not run down)`)
			if len(got) != 2 || got[1] != "does not run down" {
				t.Errorf("without a quorum, %s says %q", page, got)
			}
		}
	})
}

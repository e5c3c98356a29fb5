//go:build integration && nightly

package rotation

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/sleep"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

var (
	firstSeed  = flag.Int("seed", 0, "first seed of TestHealthyFleets and TestBusyFleets")
	fleetSeeds = flag.Int("seeds", 21, "runs of each fleet in TestHealthyFleets")
)

const noneFails = "((passed|not_tested) ?){3}"

// caller takes the lock that is named after its host over HTTP. A test fails if it loses the lock.
type caller struct {
	ctx   context.Context
	site  *site
	http  *http.Client
	host  string
	lease time.Duration
	token string
}

// startCaller repeats job until the test ends.
func (s *site) startCaller(host string, lease time.Duration, job func(*caller)) {
	transport := &http.Transport{DialContext: s.Net.Host(host).Dial, DisableKeepAlives: true}
	c := &caller{ctx: s.running, site: s, host: host, lease: lease, http: &http.Client{Transport: transport, Timeout: time.Second}}
	s.callers.Go(func() {
		for c.ctx.Err() == nil {
			job(c)
		}
	})
	time.Sleep(100 * time.Millisecond)
}

// post retries until a leader answers.
func (c *caller) post(route, fields string) {
	url := c.site.URL(c.site.Nodes[0].HTTP, "/v1/"+route)
	request := fmt.Sprintf(`{"key": %q, %s}`, c.host, fields)
	for c.ctx.Err() == nil {
		code, body, _ := virtual.ReadResponse(c.http.Post(url, "application/json", strings.NewReader(request)))
		switch code {
		case http.StatusOK:
			_ = json.Unmarshal([]byte(body), &struct{ Token *string }{&c.token})
			return
		case http.StatusConflict:
			c.site.t.Errorf("%s of %s: %s", route, c.host, body)
			return
		}
		sleep.For(c.ctx, 200*time.Millisecond)
	}
}

// work holds the lock for some work items, and renews it between them.
func (c *caller) work(items int, duration func(item int) time.Duration) {
	c.post("acquire", fmt.Sprintf(`"lease": %q`, c.lease))
	for item := range items {
		if item > 0 {
			c.post("renew", fmt.Sprintf(`"token": %q, "lease": %q`, c.token, c.lease))
		}
		sleep.For(c.ctx, duration(item))
	}
	c.post("release", fmt.Sprintf(`"token": %q`, c.token))
}

// fleet is six callers, each on its own host.
type fleet struct {
	lease             time.Duration
	items             int
	shortest, longest float64 // work item, in seconds
}

func (f fleet) start(s *site, seed int) {
	for i := range 6 {
		random := rand.New(rand.NewPCG(uint64(seed), uint64(i)))
		between := func(least, most float64) time.Duration {
			return time.Duration((least + random.Float64()*(most-least)) * float64(time.Second))
		}
		s.startCaller(fmt.Sprint("caller", i), f.lease, func(c *caller) {
			sleep.For(c.ctx, between(0, 8))
			c.work(f.items, func(int) time.Duration { return between(f.shortest, f.longest) })
		})
	}
	time.Sleep(6 * time.Second)
}

func TestHealthyFleets(t *testing.T) {
	for name, f := range map[string]fleet{
		"workers":     {client.DefaultLease, 8, 0.5, 10},
		"redis-py":    {30*time.Second + time.Millisecond, 50, 1, 20},
		"CI stages":   {time.Hour, 4, 5, 120},
		"no renewals": {client.DefaultLease, 1, 12, 12},
	} {
		var mu sync.Mutex
		var changes []uint64
		var times []time.Duration
		untested := 0
		t.Run(name, func(t *testing.T) {
			for i := range *fleetSeeds {
				seed := *firstSeed + i
				t.Run(fmt.Sprint(seed), func(t *testing.T) {
					onSite(t, virtual.Config{}, func(s *site) {
						s.startJob("job")
						f.start(s, seed)
						term := s.Term()
						began := time.Now()
						output := s.expect(noneFails, "the leader is n1\n$")
						if strings.Contains(output, "crashed") {
							s.t.Error(output)
						}

						took := time.Since(began).Round(time.Second)
						terms := s.Term() - term
						s.t.Logf("%d leader changes in %.0f s", terms, took.Seconds())

						mu.Lock()
						defer mu.Unlock()
						changes = append(changes, terms)
						times = append(times, took)
						untested += strings.Count(output, "clients not tested: ")
					})
				})
			}
		})

		runs := len(changes)
		if runs == 0 { // left out by -run
			continue
		}
		slices.Sort(changes)
		slices.Sort(times)
		t.Logf("%s: %d runs, %d with an untested voter; leader changes: median %d, at most %d; time: median %v, at most %v",
			name, runs, untested, changes[runs/2], changes[runs-1], times[runs/2], times[runs-1])
		if changes[runs/2] > 7 || untested > runs/2 {
			t.Errorf("%s: too many leader changes or untested voters", name)
		}
	}
}

package node

import (
	"math"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/internal/monitor/holds"
)

const (
	// A scan sleeps for scanPause after every scanStep grants. While all cores are busy, the Go runtime polls the
	// network only every 10 ms, which would delay each step of a commit.
	scanStep  = 2048
	scanPause = 250 * time.Microsecond
	// aliveTimeout keeps a stuck front end from failing the whole scrape.
	aliveTimeout = 2 * time.Second
)

var (
	holdersDesc = prefixDesc("holdfast_prefix_holders", "Grants of keys with the prefix.")
	waitersDesc = prefixDesc("holdfast_prefix_waiters", "Acquires queued for keys with the prefix.")
	ageDesc     = prefixDesc("holdfast_prefix_oldest_age_seconds", "Age of the oldest unreleased grant; 0 if there is none.")
	exactDesc   = prefixDesc("holdfast_prefix_oldest_age_exact", "0 if the age of the oldest grant is only a lower bound.")
	maxAgeDesc  = prefixDesc("holdfast_prefix_max_age_seconds", "The prefix's duration in --metrics-prefixes; 0 if none.")
)

func prefixDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, []string{"prefix"}, nil)
}

// prefixCollector exports the metrics of key prefixes. Followers export them too, because one of them may know an age
// that the leader does not.
type prefixCollector struct {
	prefixes []holds.Prefix
	table    *fsm.Table
	ages     *holds.Ages
	frontEnd *frontend.Server
	ready    func() error // nil while the table is current
}

// Describe implements prometheus.Collector.
func (c *prefixCollector) Describe(out chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{holdersDesc, waitersDesc, ageDesc, exactDesc, maxAgeDesc} {
		out <- desc
	}
}

// Collect implements prometheus.Collector.
func (c *prefixCollector) Collect(out chan<- prometheus.Metric) {
	// On a node that is cut off, grants that have long ended would grow old and fire the alert.
	if len(c.prefixes) == 0 || c.ready() != nil || c.frontEnd.Alive(aliveTimeout) != nil {
		return
	}
	queues := c.frontEnd.View(math.MaxInt).Hot
	for i, sum := range c.scan() {
		prefix := c.prefixes[i]
		gauge := func(desc *prometheus.Desc, value float64) {
			out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, prefix.Text)
		}
		seconds, exact := c.age(sum.oldest)
		gauge(holdersDesc, float64(sum.holders))
		gauge(waitersDesc, float64(countWaiters(queues, prefix.Text)))
		gauge(ageDesc, seconds)
		gauge(exactDesc, exact)
		gauge(maxAgeDesc, prefix.MaxAge.Seconds())
	}
}

// age returns the values of the two age metrics for a summary's oldest token.
func (c *prefixCollector) age(token uint64) (seconds, exact float64) {
	if token == 0 {
		return 0, 1
	}
	age, isExact := c.ages.GrantAge(token)
	if isExact {
		exact = 1
	}
	return age.Seconds(), exact
}

func countWaiters(queues []frontend.HotKey, prefix string) (n int) {
	for _, q := range queues {
		if strings.HasPrefix(q.Key, prefix) {
			n += q.Waiters
		}
	}
	return n
}

// prefixSummary describes the grants under one prefix.
type prefixSummary struct {
	holders int
	oldest  uint64 // the lowest token of an unreleased grant, or 0
}

// scan returns a summary for each prefix. It reads a copy-on-write view, and so does not hold the table's lock.
func (c *prefixCollector) scan() []prefixSummary {
	sums := make([]prefixSummary, len(c.prefixes))
	view := c.table.Freeze()
	defer view.Release()
	visited := 0
	view.Grants(func(g fsm.Grant) bool {
		visited++
		if visited%scanStep == 0 {
			time.Sleep(scanPause)
		}
		for i, p := range c.prefixes {
			if !strings.HasPrefix(g.Key, p.Text) || g.Deadline <= view.Clock() {
				continue
			}
			sum := &sums[i]
			sum.holders++
			// A delayed release, such as a minimum hold, ends by itself: no job hangs behind it.
			// So does a marker, which stays unreleased if its writer crashes.
			endsByItself := g.Released || strings.HasSuffix(g.Key, jobs.MarkerSuffix)
			if !endsByItself && (sum.oldest == 0 || g.Token < sum.oldest) {
				sum.oldest = g.Token
			}
		}
		return true
	})
	return sums
}

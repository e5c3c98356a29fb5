package node_test

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/monitor/holds"
)

// BenchmarkAcquireDuringScrape measures acquires on a real node with a million locks under ten prefixes. Scrapes
// alternate with pauses of the same length, so that other load on the machine affects both alike.
func BenchmarkAcquireDuringScrape(b *testing.B) {
	n, cl := startWithMillionLocks(b)
	latencies := map[string][]time.Duration{}
	var scraping time.Duration
	for b.Loop() {
		began := time.Now()
		latencies["scrape"] = append(latencies["scrape"], acquireDuring(b, cl, func() { scrape(b, n) })...)
		took := time.Since(began)
		scraping += took
		latencies["idle"] = append(latencies["idle"], acquireDuring(b, cl, func() { time.Sleep(took) })...)
	}
	b.ReportMetric(float64(scraping.Milliseconds())/float64(b.N), "ms/scrape")
	for name, list := range latencies {
		slices.Sort(list)
		for _, p := range []int{50, 99, 100} {
			b.ReportMetric(float64(list[(len(list)-1)*p/100].Microseconds()), fmt.Sprintf("%s-p%d-µs", name, p))
		}
	}
}

func startWithMillionLocks(b *testing.B) (*node.Local, *client.Client) {
	cfg := node.Config{Cluster: node.LocalDefaults(), FrontEnd: frontend.DefaultConfig()}
	cfg.Cluster.DataDir = b.TempDir()
	cfg.Cluster.Logger = slog.New(slog.DiscardHandler)
	cfg.FrontEnd.MaxGrants = 2_000_000
	for i := range 10 {
		cfg.Prefixes = append(cfg.Prefixes, holds.Prefix{Text: fmt.Sprintf("team%d/", i)})
	}
	n, err := node.StartLocal(b.Context(), cfg)
	check(b, err)
	b.Cleanup(func() { _ = n.Kill() })
	open := func() *client.Client {
		cl, err := client.Open(b.Context(), []string{n.ClientAddr})
		check(b, err)
		return cl
	}
	filler := open()
	defer filler.Close()
	var wg sync.WaitGroup
	for i := range 1000 {
		wg.Go(func() {
			for j := 0; j < 1000 && !b.Failed(); j++ {
				key := fmt.Sprintf("team%d/%d/%d", i%10, i, j)
				if _, err := filler.Acquire(b.Context(), key, client.WithLease(time.Hour), client.WithoutRenewal()); err != nil {
					b.Error(err)
				}
			}
		})
	}
	wg.Wait()
	cl := open()
	b.Cleanup(func() { cl.Close() })
	return n, cl
}

func scrape(b *testing.B, n *node.Local) {
	resp, err := http.Get("http://" + n.AdminAddr + "/metrics")
	if err != nil {
		b.Error(err)
		return
	}
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	if !strings.Contains(string(page), `holdfast_prefix_holders{prefix="team9/"} 100000`) {
		b.Errorf("the scrape did not count the locks (error: %v)", err)
	}
}

// acquireDuring returns the latencies of consecutive acquires while f runs. The keys vary, because the first write
// to each shard after a scrape has begun copies that shard.
func acquireDuring(b *testing.B, cl *client.Client, f func()) (latencies []time.Duration) {
	done := make(chan struct{}, 1)
	go func() {
		f()
		done <- struct{}{}
	}()
	for len(done) == 0 {
		began := time.Now()
		lock, err := cl.Acquire(b.Context(), fmt.Sprint(began.UnixNano()))
		check(b, err)
		latencies = append(latencies, time.Since(began))
		check(b, lock.Release(b.Context()))
	}
	return latencies
}

func check(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

//go:build integration && linux

package clustertest

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/sleep"
	"github.com/holdfast-lock/holdfast/wire"
)

// BenchmarkAcquireBesidePages measures the latency of acquires on a node with 100,000 locks, while ten operators watch it.
func BenchmarkAcquireBesidePages(b *testing.B) {
	// The intervals are those of page.js and "holdfast top".
	measureAcquiresBeside(b, startBusy(b, Binary(b), 100_000), []watcher{
		{"alone", time.Second, nil},
		{"overview", 2 * time.Second, []string{"/"}},
		{"locks", 2 * time.Second, []string{"/locks"}},
		{"top", time.Second, []string{
			"/v1/overview", "/v1/locks?limit=60", "/v1/contention?limit=5", "/v1/clients?limit=5", "/v1/waiters?limit=5", "/v1/history?limit=5",
		}},
	})
}

// watcher is a kind of operator, who requests paths at an interval.
type watcher struct {
	name     string
	interval time.Duration
	paths    []string
}

// measureAcquiresBeside reports the latency of acquires beside ten watchers of each kind. The kinds take turns, so that a change
// of the machine's speed affects them alike. It reports the median of the turns' percentiles, because the disk stalls now
// and then with or without watchers.
func measureAcquiresBeside(b *testing.B, node *Node, watchers []watcher) {
	conn := node.Dial()
	percentiles := make(map[string][]time.Duration)
	for b.Loop() {
		for _, w := range watchers {
			ctx, cancel := context.WithTimeout(b.Context(), 4*time.Second)
			var watching sync.WaitGroup
			for n := range time.Duration(10) {
				watching.Go(func() {
					for pause := w.interval * n / 10; sleep.For(ctx, pause); pause = w.interval {
						for _, path := range w.paths {
							discardResponse(b, node, path)
						}
					}
				})
			}
			latencies := acquireSteadily(ctx, conn)
			cancel()
			watching.Wait()

			slices.Sort(latencies)
			for _, p := range []int{50, 99} {
				name := fmt.Sprintf("%s-p%d-ms", w.name, p)
				percentiles[name] = append(percentiles[name], latencies[len(latencies)*p/100])
			}
		}
	}

	for name, turns := range percentiles {
		slices.Sort(turns)
		b.ReportMetric(turns[len(turns)/2].Seconds()*1000, name)
	}
}

// discardResponse reads a response without keeping it. Its garbage would stall the acquires that this process measures.
func discardResponse(b *testing.B, node *Node, path string) {
	resp, err := httpClient.Get("http://" + node.Admin + path)
	if err != nil {
		b.Error(err)
		return
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != http.StatusOK {
		b.Error(path, resp.Status, err)
	}
}

// acquireSteadily takes a lock every 5 ms until ctx ends. A stall counts for each acquire that was due during it.
func acquireSteadily(ctx context.Context, conn *Conn) (latencies []time.Duration) {
	for due := time.Now(); sleep.For(ctx, time.Until(due)); due = due.Add(5 * time.Millisecond) {
		token := conn.Lock("measured", 10)
		latencies = append(latencies, time.Since(due))
		conn.answer(wire.Request{Op: wire.OpRelease, Text: []byte("measured"), Token: token}, wire.OpReleased)
	}
	return latencies
}

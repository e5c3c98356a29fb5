//go:build integration

package redisgateway

import (
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

// BenchmarkBystander times a lock+unlock through a gateway while 1,000 other callers poll a held key ten times a
// second, which is redis-py's default. Like redsync, the second kind also tries to release after each failure.
func BenchmarkBystander(b *testing.B) {
	addr := startRealGateway(b)
	bystander := dialReal(b, addr)
	bystander.want("+OK", "SET", "held", "holder", "NX", "EX", "3600")
	for _, kind := range []string{"set", "set+release"} {
		b.Run(kind, func(b *testing.B) {
			var stop atomic.Bool
			var polls atomic.Int64
			var pollers sync.WaitGroup
			for range 1000 {
				p := dialReal(b, addr)
				pollers.Go(func() {
					for time.Sleep(rand.N(100 * time.Millisecond)); !stop.Load(); time.Sleep(100 * time.Millisecond) {
						p.want("$-1", "SET", "held", "poller", "NX", "EX", "30")
						if polls.Add(1); kind != "set" {
							p.want(":0", eval(checkDelete, "held", "poller")...)
						}
					}
				})
			}
			var latencies []time.Duration
			polls.Store(0)
			for b.Loop() {
				began := time.Now()
				bystander.want("+OK", "SET", "free", "a", "NX", "EX", "30")
				bystander.want(":1", eval(checkDelete, "free", "a")...)
				latencies = append(latencies, time.Since(began))
			}
			b.ReportMetric(float64(polls.Load())/b.Elapsed().Seconds(), "polls/s")
			stop.Store(true)
			pollers.Wait()
			slices.Sort(latencies)
			b.ReportMetric(latencies[len(latencies)*99/100].Seconds()*1000, "p99-ms")
		})
	}
}

// BenchmarkRelease times the release of a lock that was only acquired, and of one that was extended or adopted since.
func BenchmarkRelease(b *testing.B) {
	p := dialReal(b, startRealGateway(b))
	acquire := eval(takeOrRenew, "k", "a", "60000")
	for _, tc := range []struct {
		name   string
		before [][]string
	}{
		{"acquired", [][]string{acquire}},
		{"extended", [][]string{acquire, eval(checkExpire, "k", "a", "60000")}},
		{"adopted", [][]string{acquire, acquire}},
	} {
		b.Run(tc.name, func(b *testing.B) {
			var latencies []time.Duration
			for b.Loop() {
				for _, command := range tc.before {
					p.want(":1", command...)
				}
				began := time.Now()
				p.want(":1", eval(checkDelete, "k", "a")...)
				latencies = append(latencies, time.Since(began))
			}
			slices.Sort(latencies)
			b.ReportMetric(latencies[len(latencies)/2].Seconds()*1000, "release-p50-ms")
		})
	}
}

// BenchmarkExtend5000 extends 5,000 locks at once on one connection, with a script that checks the owner.
func BenchmarkExtend5000(b *testing.B) {
	p := dialReal(b, startRealGateway(b))
	p.batch(5000, "+OK", setFor5s)
	for b.Loop() {
		p.batch(5000, ":1", extendBy5s)
	}
}

func startRealGateway(b *testing.B) (addr string) {
	c := clustertest.Start(b, 3)
	addr = testport.Addr(testport.Reserve(b, 1))
	clustertest.StartProcess(b, nil, clustertest.Binary(b), "redis-gateway", "--listen", addr, "--endpoints", c.Endpoints())
	return addr
}

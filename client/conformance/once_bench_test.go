//go:build linux

package conformance

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// BenchmarkOnce reports each interface's calls per second in its plain function form, and the ratios to that of a once that
// runs and of one that skips. The forms take turns, and each figure is the median of the rounds, such as -benchtime 5x.
func BenchmarkOnce(b *testing.B) {
	cluster := clustertest.StartHTTP(b, 3)
	for _, l := range languages(b, cluster) {
		for _, callers := range []int{1, 10} {
			b.Run(fmt.Sprintf("%s/callers=%d", l.name, callers), func(b *testing.B) {
				compareForms(b, func(form string) float64 { return l.rate(b, callers, form) })
			})
		}
	}
	b.Run("command", func(b *testing.B) {
		compareForms(b, func(form string) float64 { return commandRate(b, cluster, form) })
	})
}

func compareForms(b *testing.B, rate func(form string) float64) {
	var plain, runs, skips []float64
	for b.Loop() {
		base := rate("function")
		plain = append(plain, base)
		runs = append(runs, rate("once")/base)
		skips = append(skips, rate("skip")/base)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(median(plain), "function-calls/s")
	b.ReportMetric(median(runs), "once/function")
	b.ReportMetric(median(skips), "skip/function")
}

// commandRate is language.rate for "holdfast lock".
func commandRate(b *testing.B, cluster *clustertest.Cluster, form string) float64 {
	const calls = 30
	start := time.Now()
	for range calls {
		fresh := fmt.Sprint("bench/", time.Now().UnixNano())
		args := map[string][]string{"function": {fresh}, "once": {fresh, "--once=1s"}, "skip": {"bench/skip", "--once=10m"}}[form]
		lock := shell("exec " + quote(clustertest.Binary(b), "lock", "--endpoints", cluster.Endpoints()) + " " + quote(args...) + " -- true")
		if out, err := lock.CombinedOutput(); err != nil {
			b.Fatalf("%v: %s", err, out)
		}
	}
	return calls / time.Since(start).Seconds()
}

//go:build linux

package conformance

import (
	"bufio"
	"errors"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	server "github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// BenchmarkFailover reports each client's longest time without a grant after a fault of the leader. Each has one
// caller that locks fresh keys. A figure is the median of the rounds, whose number is -benchtime, such as 9x.
func BenchmarkFailover(b *testing.B) {
	d := server.DefaultConfig() // the harness's timeouts are longer
	cluster := clustertest.StartHTTP(b, 3, "--heartbeat-timeout", d.HeartbeatTimeout.String(), "--election-timeout", d.ElectionTimeout.String(),
		"--leader-lease-timeout", d.LeaderLeaseTimeout.String(), "--commit-timeout", d.CommitTimeout.String())
	all := slices.DeleteFunc(languages(b, cluster), func(l language) bool { return l.name == "http" })
	var callers []*gapMeter
	for _, l := range all {
		callers = append(callers, l.startFresh(b))
	}
	for _, fault := range []struct {
		name          string
		inject, clear func(*clustertest.Node)
	}{
		{"frozen", (*clustertest.Node).Pause, (*clustertest.Node).Continue},
		{"killed", (*clustertest.Node).Kill, (*clustertest.Node).Start},
	} {
		b.Run(fault.name, func(b *testing.B) {
			gaps := make([][]float64, len(all))
			for b.Loop() {
				leader := cluster.WaitReady()
				time.Sleep(500 * time.Millisecond) // a restarted node settles
				for _, m := range callers {
					m.take(b)
				}
				fault.inject(leader)
				time.Sleep(500 * time.Millisecond) // no polling disturbs the election
				cluster.WaitLeader()
				for i, m := range callers {
					gaps[i] = append(gaps[i], m.take(b).Seconds())
				}
				fault.clear(leader)
			}
			b.ReportMetric(0, "ns/op")
			for i, l := range all {
				b.Logf("%s: %.3f", l.name, gaps[i])
				b.ReportMetric(median(gaps[i]), l.name+"-s")
			}
		})
	}
}

// A gapMeter measures the time between the grants of a caller.
type gapMeter struct {
	mu      sync.Mutex
	latest  time.Time
	longest time.Duration
}

func (l language) startFresh(b *testing.B) *gapMeter {
	cmd := shell(l.caller + " fresh " + l.endpoints + " " + l.name)
	cmd.Stderr = os.Stderr
	stdout, err := cmd.StdoutPipe()
	if err := errors.Join(err, cmd.Start()); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
	})
	m := &gapMeter{latest: time.Now()}
	go func() {
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			m.mu.Lock()
			m.latest, m.longest = time.Now(), max(m.longest, time.Since(m.latest))
			m.mu.Unlock()
		}
	}()
	return m
}

// take waits for the next grant, and returns the longest gap since the previous call.
func (m *gapMeter) take(b *testing.B) (longest time.Duration) {
	begin := time.Now()
	clustertest.Within(b, time.Minute, func() error {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.latest.Before(begin) {
			return errors.New("a caller gets no grant")
		}
		longest, m.longest = m.longest, 0
		return nil
	})
	return longest
}

package systemtest

import (
	"context"
	"flag"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

var callersPerCell = flag.Int("callers", 3, "callers in each cell of TestDiscoveryMatrix")

var discoveryFaults = map[string]func(*accessNetwork){
	"none":      func(*accessNetwork) {},
	"crash":     func(w *accessNetwork) { w.c.Leader().Kill() },
	"power off": func(w *accessNetwork) { w.c.Leader().PowerOff() },
	"stop":      func(w *accessNetwork) { w.c.Leader().Stop() },
	"dropped":   func(w *accessNetwork) { w.natRestarts.Add(1) },
	"reset":     resetClients,
	"reset with a follower off": func(w *accessNetwork) {
		w.c.Others(w.c.Leader())[0].PowerOff()
		resetClients(w)
	},
}

func resetClients(w *accessNetwork) {
	for _, n := range w.c.Nodes {
		w.c.Net.Reset(ClientHost, n.Host)
	}
}

// A discoveryCaller is one user of the cluster around the time of a fault.
type discoveryCaller struct {
	open    func() (*client.Client, error)
	key     string
	faultAt time.Time
	phase   float64 // from 0 to 1: spreads the callers of a cell over time
}

// Each kind of caller returns how long it waited for its lock.
var discoveryCallers = map[string]func(discoveryCaller, context.Context) (time.Duration, error){
	"try-lock": discoveryCaller.tryLock,
	"one-shot": discoveryCaller.oneShot,
	"5 s lease": func(u discoveryCaller, ctx context.Context) (time.Duration, error) {
		return 0, u.job(ctx, 5*time.Second)
	},
	"15 s lease": func(u discoveryCaller, ctx context.Context) (time.Duration, error) {
		return 0, u.job(ctx, 15*time.Second)
	},
}

// awaitFault returns within about half a second after the fault.
func (u discoveryCaller) awaitFault() time.Time {
	time.Sleep(time.Until(u.faultAt) + time.Millisecond + time.Duration(u.phase*float64(time.Second/2)))
	return time.Now()
}

// tryLock uses a client that has been idle since before the fault.
func (u discoveryCaller) tryLock(ctx context.Context) (time.Duration, error) {
	cl, err := u.open()
	if err != nil {
		return 0, err
	}
	defer cl.Close()
	began := u.awaitFault()
	_, err = cl.Acquire(ctx, u.key, client.WithWait(0))
	return time.Since(began), err
}

// oneShot connects after the fault, as a command does.
func (u discoveryCaller) oneShot(ctx context.Context) (time.Duration, error) {
	began := u.awaitFault()
	cl, err := u.open()
	if err != nil {
		return time.Since(began), err
	}
	defer cl.Close()
	err = cl.Do(ctx, u.key, func(context.Context) error { return nil }, client.WithWait(0))
	return time.Since(began), err
}

// job works until a whole lease after the fault, and fails if it is told to stop.
func (u discoveryCaller) job(ctx context.Context, lease time.Duration) error {
	cl, err := u.open()
	if err != nil {
		return err
	}
	defer cl.Close()
	time.Sleep(time.Until(u.faultAt) - 5*Prompt - time.Duration(u.phase*float64(lease/3)))
	return cl.Do(ctx, u.key, func(ctx context.Context) error {
		select {
		case <-time.After(time.Until(u.faultAt) + lease):
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}, client.WithLease(lease))
}

// No call fails and no job is stopped, by any single fault, in any topology, alone or among 10,000 other clients.
// With -v, the test prints each cell.
func TestDiscoveryMatrix(t *testing.T) {
	t.Parallel()
	for name, fault := range discoveryFaults {
		for company, spread := range map[string]time.Duration{"alone": 0, "fleet": 2 * time.Second} {
			t.Run(name+"/"+company, func(t *testing.T) {
				t.Parallel()
				Run(t, Config{}, func(t *testing.T, c *Cluster) {
					w, faultAt := newAccessNetwork(t.Context(), t, c, spread), time.Now().Add(6*time.Second)
					var cells sync.WaitGroup
					for _, via := range topologies {
						for kind := range discoveryCallers {
							cells.Go(func() { runDiscoveryCell(t, w, via, kind, faultAt) })
						}
					}
					time.Sleep(time.Until(faultAt))
					fault(w)
					cells.Wait()
				})
			})
		}
	}
}

func runDiscoveryCell(t *testing.T, w *accessNetwork, via topology, kind string, faultAt time.Time) {
	type result struct {
		took time.Duration
		err  error
	}
	results := make(chan result)
	for i := range *callersPerCell {
		u := discoveryCaller{
			open:    func() (*client.Client, error) { return w.open(t.Context(), via, i) },
			key:     fmt.Sprintf("%s/%s/%d", via, kind, i),
			faultAt: faultAt,
			phase:   float64(i) / float64(*callersPerCell),
		}
		go func() {
			took, err := discoveryCallers[kind](u, t.Context())
			results <- result{took, err}
		}()
	}
	failed, slowest := 0, time.Duration(0)
	for range *callersPerCell {
		r := <-results
		slowest = max(slowest, r.took)
		if r.err != nil {
			failed++
			t.Errorf("%s, %s: %v", via, kind, r.err)
		}
	}
	t.Logf("| %s | %s | %s | %d failed | %d ms", t.Name(), via, kind, failed, slowest.Milliseconds())
}

package frontend

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/wire"
)

const us = time.Microsecond

func TestLingerWaitsForReturningClients(t *testing.T) {
	var l linger
	if l.until() != 0 {
		t.Error("lingers before any client was answered")
	}
	// There is no return time to go by yet.
	l.entryResolved(1000*us, 0, 8)
	if l.until() > 1000*us {
		t.Errorf("lingers until %v for clients that have never returned", l.until())
	}
	for i := range 7 {
		l.opArrived(time.Duration(1100+10*i) * us)
	}
	l.entryResolved(3000*us, 2000*us, 8)
	for i := range 7 {
		if got := l.until(); got != 3320*us { // twice the previous return time of 160 us
			t.Fatalf("with %d of 8 clients back, lingers until %v", i, got)
		}
		l.opArrived(3200 * us)
	}
	if got := l.until(); got != 0 {
		t.Errorf("with all but one client back, lingers until %v", got)
	}
}

func TestLingerOnlyWhenWorthwhile(t *testing.T) {
	fast := func() (l linger) {
		l.entryResolved(1000*us, 0, 1)
		l.opArrived(1100 * us)
		return l
	}
	for name, c := range map[string]struct {
		setup func(*linger)
		want  time.Duration
	}{
		"clients did not return last time": {func(l *linger) {
			l.entryResolved(2000*us, 1000*us, 1)
			l.entryResolved(3000*us, 2000*us, 1)
		}, 0},
		"commit is faster than the return":       {func(l *linger) { l.entryResolved(2000*us, 1901*us, largeBatch-1) }, 0},
		"large batch returns within two commits": {func(l *linger) { l.entryResolved(2000*us, 1950*us, largeBatch) }, 2200 * us},
		"large batch takes over two commits":     {func(l *linger) { l.entryResolved(2000*us, 1951*us, largeBatch) }, 0},
		"large batch did not return": {func(l *linger) {
			l.entryResolved(2000*us, 1500*us, largeBatch)
			l.entryResolved(2500*us, 2000*us, largeBatch)
		}, 0},
		"no clients answered":          {func(l *linger) { l.entryResolved(2000*us, 1000*us, 0) }, 0},
		"slow clients and a slow disk": {func(l *linger) { l.returnTime = time.Second; l.entryResolved(9*time.Second, 0, 1) }, 0},
		"client returns promptly":      {func(l *linger) { l.entryResolved(2000*us, 1000*us, 1) }, 2200 * us},
	} {
		l := fast()
		if c.setup(&l); l.until() != c.want {
			t.Errorf("%s: lingers until %v, want %v", name, l.until(), c.want)
		}
	}
}

// Renewals share an entry, but delay neither an isolated renewal nor any other request.
func TestRenewalsShareEntries(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial()
		p.send(acquire(1, "k", 0, 60))
		token, start, before := p.next(wire.OpAcquired, 1).Token, time.Now(), b.log.count()
		p.send(keep(2, "k", token, 60))
		if p.next(wire.OpKept, 2); time.Since(start) != 0 {
			t.Errorf("an isolated renewal took %v", time.Since(start))
		}
		for owner := range uint64(9) {
			time.Sleep(time.Millisecond)
			p.send(keep(owner, "k", token, 60))
		}
		for owner := range uint64(9) {
			p.next(wire.OpKept, owner)
		}
		p.send(keep(3, "k", token, 60))
		p.send(release(4, "k", token))
		p.next(wire.OpKept, 3)
		p.next(wire.OpReleased, 4)
		if entries := b.log.count() - before; entries != 3 || time.Since(start) != renewalInterval {
			t.Errorf("%d entries in %v", entries, time.Since(start))
		}
	})
}

func TestPeriodicRenewalsAreOlderThanFourBudgets(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		commit  time.Duration
		clients int
		limit   time.Duration
	}{
		"no commit yet": {0, 0, 10 * ms},
		"near nodes":    {ms, 1, 14 * ms},
		"distant nodes": {40 * ms, 1, 170 * ms},
		"a large batch": {40 * ms, largeBatch, 330 * ms},
	} {
		var l linger
		l.entryResolved(c.commit, 0, c.clients)
		if l.isPeriodic(c.limit) || !l.isPeriodic(c.limit+1) {
			t.Errorf("%s: renewals do not become periodic after %v", name, c.limit)
		}
	}
}

// distantCommit is the commit latency of nodes at distant sites.
const distantCommit = 40 * time.Millisecond

// acquireJobs takes 200 keys, holds them for a second, and returns a renewal for each.
func (b *harness) acquireJobs() []wire.Request {
	p := b.dial()
	renewals := make([]wire.Request, 200)
	for i := range renewals {
		key := fmt.Sprint("job", i)
		p.send(acquire(1, key, 0, 60))
		renewals[i] = keep(2, key, p.next(wire.OpAcquired, 1).Token, 60)
	}
	time.Sleep(time.Second)
	return renewals
}

// renewJobs sends each renewal once a second, evenly spread, until stop is called.
func (b *harness) renewJobs(renewals []wire.Request) (stop func()) {
	p := b.dial()
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-done:
				return
			case <-time.After(time.Second / time.Duration(len(renewals))):
				p.write(renewals[i%len(renewals)])
			}
		}
	})
	return func() {
		close(done)
		wg.Wait()
	}
}

// write sends a request. Unlike send, it may be called by several goroutines of a bubble at once.
func (p *peer) write(req wire.Request) {
	frame, err := wire.AppendRequest(nil, &req)
	if err == nil {
		_, err = p.conn.Write(frame)
	}
	if err != nil {
		p.t.Error(err)
	}
}

// A loopingCaller sends its next request a fixed time after each reply.
type loopingCaller struct {
	*peer
	key        string
	returnTime time.Duration
	latencies  []time.Duration
}

func (c *loopingCaller) call(req wire.Request) *wire.Reply {
	time.Sleep(c.returnTime)
	start := time.Now()
	c.write(req)
	reply := <-c.got
	c.latencies = append(c.latencies, time.Since(start))
	return reply
}

// callerLoops are the ways in which a caller returns at once. Each sends loopRequests requests.
var callerLoops = map[string]func(*loopingCaller){
	"acquire and release": func(c *loopingCaller) {
		for range loopRequests / 2 {
			token := c.call(acquire(1, c.key, 0, 60)).Token
			c.call(release(2, c.key, token))
		}
	},
	"acquire, renew and release": func(c *loopingCaller) {
		for range loopRequests / 3 {
			token := c.call(acquire(1, c.key, 0, 60)).Token
			c.call(keep(2, c.key, token, 60))
			c.call(release(3, c.key, token))
		}
	},
	"renew": func(c *loopingCaller) {
		token := c.call(acquire(1, c.key, 0, 60)).Token
		for range loopRequests - 1 {
			c.call(keep(2, c.key, token, 60))
		}
	},
	"renew for less than the rest of the lease": func(c *loopingCaller) {
		token := c.call(acquire(1, c.key, 0, 60)).Token
		for range loopRequests - 1 {
			c.call(keep(2, c.key, token, 1))
		}
	},
	"renew without a grant": func(c *loopingCaller) {
		for range loopRequests {
			c.call(keep(1, c.key, 7, 60))
		}
	},
}

const loopRequests = 30

// slowestRequest runs n callers, and returns the longest latency once linger has had a few entries to measure them.
func (b *harness) slowestRequest(n int, returnTime time.Duration, loop func(*loopingCaller)) time.Duration {
	callers := make([]loopingCaller, n)
	var wg sync.WaitGroup
	for i := range callers {
		c := &callers[i]
		*c = loopingCaller{peer: b.dial(), key: fmt.Sprint("caller", i), returnTime: returnTime + time.Duration(i)*us}
		wg.Go(func() { loop(c) })
	}
	wg.Wait()

	var slowest time.Duration
	for _, c := range callers {
		slowest = max(slowest, slices.Max(c.latencies[5:loopRequests-5]))
	}
	return slowest
}

// A caller that misses an entry waits for two commits.
func TestReturningCallersMissNoEntry(t *testing.T) {
	for name, loop := range callerLoops {
		for _, callers := range []int{1, 4} {
			for _, jobs := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/callers=%d/jobs=%v", name, callers, jobs), func(t *testing.T) {
					inBubble(t, nil, func(b *harness) {
						if jobs {
							stop := b.renewJobs(b.acquireJobs())
							defer stop()
						}
						b.log.SetDelay(distantCommit)
						if got := b.slowestRequest(callers, 300*us, loop); got > distantCommit*11/10 {
							t.Errorf("a request took %v, and a commit %v", got, distantCommit)
						}
					})
				})
			}
		}
	}
}

// If periodic renewals counted as arrivals, one that arrives before the caller would end the wait for it.
func TestPeriodicRenewalIsNotTakenForACaller(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		job := b.dial()
		job.send(acquire(1, "job", 0, 60))
		token := job.next(wire.OpAcquired, 1).Token
		time.Sleep(time.Second)

		b.log.SetDelay(distantCommit)
		c := loopingCaller{peer: b.dial(), key: "k", returnTime: 300 * us}
		callerLoops["acquire and release"](&c)
		job.send(keep(2, "job", token, 60))
		c.call(acquire(1, c.key, 0, 60))
		if got := c.latencies[loopRequests]; got != distantCommit {
			t.Errorf("the acquire took %v, and a commit %v", got, distantCommit)
		}
	})
}

// Renewals that end in another way than by a reply of success must not change what linger expects later.
func TestLingerRecoversFromFailedRenewals(t *testing.T) {
	for name, fault := range map[string]func(*harness){
		"the log rejects them": func(b *harness) {
			b.log.Set(false, fsm.ErrNotExecuted)
			time.Sleep(time.Second)
			b.log.Set(false, nil)
		},
		"their session ends": func(b *harness) {
			p := b.dial()
			p.send(acquire(1, "k", 0, 60))
			token := p.next(wire.OpAcquired, 1).Token
			time.Sleep(time.Second)
			p.send(keep(2, "k", token, 60), wire.Request{Op: wire.OpCancel, Owner: 2})
			p.conn.Close()
		},
		"a new term begins": (*harness).takeOver,
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, nil, func(b *harness) {
				renewals := b.acquireJobs()
				stop := b.renewJobs(renewals)
				b.log.SetDelay(distantCommit)
				time.Sleep(time.Second)
				fault(b)
				stop()

				stop = b.renewJobs(renewals) // on a new session, because the end of a term closes the old one
				defer stop()
				if got := b.slowestRequest(1, 300*us, callerLoops["acquire and release"]); got > distantCommit*11/10 {
					t.Errorf("a request took %v, and a commit %v", got, distantCommit)
				}
			})
		})
	}
}

//go:build integration

package main

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/client/gocronlock"
	"github.com/holdfast-lock/holdfast/internal/testutil/memnet"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// A tick is one scheduled time of a job, for which each machine calls its locker as gocron does.
type tick struct {
	*testing.T
	cluster   *virtual.Cluster
	minHold   time.Duration
	monitored bool // the lockers report results

	calls sync.WaitGroup
	runs  atomic.Int64
}

// A machine is a scheduler with a locker, on a host of its own.
type machine struct {
	host   string
	client *client.Client
	locker *gocronlock.Locker
	err    error         // of Lock, once the tick is over
	took   time.Duration // by Lock, once the tick is over
}

// runTick runs a test, waits until all its machines are done, and checks how many of them have run the job.
func runTick(t *testing.T, minHold time.Duration, wantRuns int64, test func(*tick)) {
	for _, monitored := range []bool{false, true} {
		virtual.Run(t, virtual.Config{}, func(t *testing.T, c *virtual.Cluster) {
			k := &tick{T: t, cluster: c, minHold: minHold, monitored: monitored}
			test(k)
			k.calls.Wait()
			if got := k.runs.Load(); got != wantRuns {
				t.Errorf("the tick ran %d times, want %d; monitored: %t", got, wantRuns, monitored)
			}
		})
	}
}

func (k *tick) machine(host string, options ...client.Option) *machine {
	options = append([]client.Option{client.WithDialer(k.cluster.Net.Host(host).Dial)}, options...)
	m := &machine{host: host, client: k.cluster.Client(options...)}

	var err error
	m.locker, err = gocronlock.NewLocker(m.client, gocronlock.LockerConfig{MinHold: k.minHold, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		k.Fatal(err)
	}
	if k.monitored {
		m.locker.Monitor()
	}
	return m
}

// begin starts the tick on a machine, where a run takes the given time.
func (k *tick) begin(m *machine, run time.Duration) {
	k.calls.Go(func() {
		began := time.Now()
		lock, err := m.locker.Lock(k.Context(), "job")
		m.err = err
		m.took = time.Since(began)
		if err != nil {
			return
		}

		k.runs.Add(1)
		time.Sleep(run)
		_ = lock.Unlock(k.Context()) // fails on a machine that is cut off
	})
	time.Sleep(virtual.Prompt)
}

// ping makes a machine send its next acquire immediately. After a silence, the client would first check the leader.
func (k *tick) ping(m *machine) {
	if err := m.client.Ping(k.Context()); err != nil {
		k.Fatal(err)
	}
}

// beginUnanswered starts the tick on a machine whose attempt reaches the leader, but gets no reply.
func (k *tick) beginUnanswered(m *machine) {
	k.ping(m)
	k.cluster.Net.Cut(memnet.Any, m.host)
	k.begin(m, 0)
}

// reconnect ends the session of beginUnanswered, which makes its attempt indeterminate.
func (k *tick) reconnect(m *machine) {
	k.cluster.Net.Reset(k.cluster.Leader().Host, m.host)
	k.cluster.Net.Heal()
}

func TestTickRunsThroughAFailover(t *testing.T) {
	inFlight := func(k *tick, machines []*machine) {
		k.cluster.Leader().Freeze()
		for _, m := range machines {
			k.begin(m, 0)
		}
	}
	replyLost := func(k *tick, machines []*machine) {
		k.beginUnanswered(machines[0])
		for _, m := range machines[1:] {
			k.begin(m, 0) // finds the key taken by the unseen grant
		}
	}

	for name, fail := range map[string]func(k *tick, leader *virtual.Node, machines []*machine){
		"freeze": func(k *tick, _ *virtual.Node, machines []*machine) {
			inFlight(k, machines)
		},
		"kill": func(k *tick, leader *virtual.Node, machines []*machine) {
			inFlight(k, machines)
			leader.Kill()
		},
		"lost reply and power": func(k *tick, leader *virtual.Node, machines []*machine) {
			replyLost(k, machines)
			leader.PowerOff()
			k.cluster.Net.Heal()
		},
		"lost reply and connection": func(k *tick, _ *virtual.Node, machines []*machine) {
			replyLost(k, machines)
			k.reconnect(machines[0])
		},
	} {
		t.Run(name, func(t *testing.T) {
			runTick(t, 30*time.Second, 1, func(k *tick) {
				machines := []*machine{k.machine("a"), k.machine("b"), k.machine("c")}
				for _, m := range machines {
					k.ping(m)
				}
				fail(k, k.cluster.Leader(), machines)
			})
		})
	}
}

// The client can take a moment to find and release the grant of an indeterminate attempt. Another lock stands for it.
func TestTickWaitsForTheReleaseOfAnUnseenGrant(t *testing.T) {
	runTick(t, 30*time.Second, 1, func(k *tick) {
		m := k.machine("a")
		unseen, err := m.client.TryAcquire(k.Context(), "job")
		if err != nil {
			k.Fatal(err)
		}

		k.beginUnanswered(m)
		k.reconnect(m)
		time.Sleep(900 * time.Millisecond)
		if err := unseen.Release(k.Context()); err != nil {
			k.Fatal(err)
		}
	})
}

func TestOrdinarySkipIsImmediate(t *testing.T) {
	runTick(t, 30*time.Second, 1, func(k *tick) {
		loser := k.machine("loser")
		k.begin(k.machine("winner"), 0)
		k.begin(loser, 0)
		k.calls.Wait()
		if !errors.Is(loser.err, client.ErrTimeout) || loser.took > virtual.Prompt {
			k.Errorf("got %v after %v, want an immediate ErrTimeout", loser.err, loser.took)
		}
	})
}

// After an indeterminate attempt, a machine waits only briefly for a key that turns out to be the winner's.
func TestSkipAfterAFailover(t *testing.T) {
	for minHold, wait := range map[time.Duration]time.Duration{2 * time.Second: 500 * time.Millisecond, time.Minute: time.Second} {
		runTick(t, minHold, 1, func(k *tick) {
			loser := k.machine("loser")
			k.begin(k.machine("winner"), 0)
			k.beginUnanswered(loser)
			k.reconnect(loser)
			k.calls.Wait()
			if !errors.Is(loser.err, client.ErrTimeout) || loser.took < wait || loser.took > wait*3/2 {
				k.Errorf("got %v after %v, want ErrTimeout after %v", loser.err, loser.took, wait)
			}
		})
	}
}

// The winner's key becomes free at some time during the attempts of a machine whose connection has failed.
func TestRetryDoesNotRepeatTick(t *testing.T) {
	const minHold = 4 * time.Second
	for name, c := range map[string]struct{ run, behind time.Duration }{
		"hold ends during the outage":    {},
		"long run ends during the retry": {run: minHold + 500*time.Millisecond},
		"clock is behind":                {behind: minHold/2 - 2*virtual.Prompt},
	} {
		t.Run(name, func(t *testing.T) {
			for outage := time.Duration(0); outage < 5*time.Second; outage += 700 * time.Millisecond {
				runTick(t, minHold, 1, func(k *tick) {
					loser := k.machine("loser")
					k.begin(k.machine("winner"), c.run)
					time.Sleep(c.behind)
					k.beginUnanswered(loser)
					time.Sleep(outage)
					k.reconnect(loser)
				})
			}
		})
	}
}

// watchedConn calls a function after each read.
type watchedConn struct {
	net.Conn
	onRead func()
}

func (c watchedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.onRead()
	return n, err
}

// The winner can neither renew nor release its grant, so the lease of that grant must cover the minimum hold.
func TestCutOffWinnerKeepsItsMinHold(t *testing.T) {
	const minHold = 2 * time.Minute
	for _, behind := range []time.Duration{0, client.DefaultLease - 5*time.Second, minHold/2 - time.Second} {
		runTick(t, minHold, 1, func(k *tick) {
			var ticked atomic.Bool
			cutOffAtGrant := func() {
				if ticked.Load() {
					k.cluster.Net.Cut("winner", memnet.Any)
				}
			}
			winner := k.machine("winner", client.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
				conn, err := k.cluster.Net.Host("winner").Dial(ctx, network, addr)
				if err != nil {
					return nil, err
				}
				return watchedConn{conn, cutOffAtGrant}, nil
			}))
			loser := k.machine("loser")

			k.ping(winner)
			ticked.Store(true)
			k.begin(winner, 0)
			time.Sleep(behind)
			k.beginUnanswered(loser)
			time.Sleep(4500 * time.Millisecond)
			k.reconnect(loser)
			k.cluster.Net.Isolate("winner")
		})
	}
}

// A locker cannot stop its job, so every renewal lasts as long as MinHold, and not only the first lease.
func TestLongRunSurvivesACutWithinMinHold(t *testing.T) {
	const minHold = time.Minute
	runTick(t, minHold, 1, func(k *tick) {
		k.begin(k.machine("winner"), 4*minHold)
		time.Sleep(2 * minHold)
		k.cluster.Net.Isolate("winner")
		time.Sleep(2 * client.DefaultLease)
		k.begin(k.machine("rival"), 0)
		k.cluster.Net.Heal()
	})
}

// An error that says only "context canceled" would point to a shutdown.
func TestTimeLimitOfATickIsNamed(t *testing.T) {
	runTick(t, 2*time.Second, 0, func(k *tick) {
		m := k.machine("a")
		k.beginUnanswered(m)
		k.calls.Wait()
		if m.err == nil || !strings.Contains(m.err.Error(), "deadline exceeded") {
			k.Errorf("got %v; monitored: %t", m.err, k.monitored)
		}
	})
}

package redisgateway

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/wire"
)

func TestLeaseLastsItsTTL(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, _ *virtual.Cluster, g *gateway) {
		p := g.dial()
		for _, ttls := range [][]int{{1500}, {60_000, 2500}, {60_000, 1000, 4000}, {2000, 300_000, 3000}} {
			set, last := time.Now(), time.Duration(ttls[len(ttls)-1])*time.Millisecond
			p.want("+OK", "SET", "k", "a", "NX", "PX", fmt.Sprint(ttls[0]))
			for _, ttl := range ttls[1:] {
				set = time.Now()
				p.want(":1", eval(checkExpire, "k", "a", fmt.Sprint(ttl))...)
			}
			p.wantTTL("k", last)
			for p.do("SET", "k", "b", "NX", "PX", "5000") != "+OK" && time.Since(set) < time.Minute {
				p.do("GET", "k") // must not prolong the lease
			}
			if held := time.Since(set); held < last || held > last+100*time.Millisecond {
				t.Errorf("TTLs %v: held for %v", ttls, held)
			}
			p.want(":0", eval(checkDelete, "k", "a")...)
			p.want(":1", eval(checkDelete, "k", "b")...)
		}
	})
}

func TestDeposedLeaderNeverSaysStillYours(t *testing.T) {
	withGateway(t, 3, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		g.dial().want("+OK", "SET", "k", "a", "NX", "EX", "60")
		old := c.Leader()
		for _, n := range c.Others(old) {
			c.Net.Partition([]string{g.host}, []string{n.Host})
		}
		c.Isolate(old)
		var askers sync.WaitGroup
		for _, command := range [][]string{
			{"GET", "k"}, {"EXISTS", "k"}, {"PTTL", "k"}, {"GETRANGE", "k", "0", "0"}, {"SET", "k", "a", "NX", "EX", "5", "GET"},
			eval(checkOwner, "k", "a"), eval(checkExpire, "k", "a", "90000"), eval(takeOrRenew, "k", "a", "90000"),
			eval(`if redis.call("get", KEYS[1]) == "a" then return 0 end return -1`, "k"),
			eval(`return redis.call("pttl", KEYS[1])`, "k"),
		} {
			p := g.dial()
			askers.Go(func() {
				if got := p.do(command...); got != noReply && !matches(got, "-HOLDFAST no leader…") {
					t.Errorf("%q: a leader without a quorum answered %q", command, got)
				}
			})
		}
		askers.Wait()
	})
}

func TestShorteningNeverCutsALaterRenewal(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		p := g.dial()
		p.want("+OK", "SET", "k", "a", "NX", "EX", "60")
		raw, _ := c.Leader().Dial2()
		shortening := func() wire.Request {
			page, err := wire.ParsePage([]byte(raw.Ask(wire.Request{Op: wire.OpHolders, Text: []byte("k")}).Text))
			check(t, err)
			return wire.Request{Op: wire.OpShorten, Owner: 7, LeaseMS: 5000, Token: page[0].Token, LeaseVersion: page[0].LeaseVersion, Text: []byte("k")}
		}
		for _, first := range []wire.Op{wire.OpKept, 0} { // repeated, or late
			late := shortening()
			if first != 0 {
				raw.Send(late)
				raw.Expect(first, 7)
				p.wantTTL("k", 5*time.Second)
			}
			p.want(":1", "EXPIRE", "k", "30")
			raw.Send(late)
			raw.Expect(wire.OpNotHeld, 7)
			p.wantTTL("k", 30*time.Second)
		}
		behind := shortening()
		raw.Send(wire.Request{Op: wire.OpKeep, Owner: 6, Lease: 90, Token: behind.Token, Text: behind.Text}, behind)
		raw.Expect(wire.OpKept, 6)
		raw.Expect(wire.OpNotHeld, 7)
		p.wantTTL("k", 90*time.Second)
	})
}

// A caller gives up on a gateway that cannot reach the cluster, and carries on through another.
func TestAbandonedCommandIsDropped(t *testing.T) {
	for _, command := range []string{"PEXPIRE k 5000", "DEL k"} {
		withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
			stuck, p := g.dial(), startGateway(t, c, "other", Config{}).dial()
			p.want("+OK", "SET", "k", "a", "NX", "EX", "60")
			stuck.want("$a", "GET", "k")
			c.Net.Partition([]string{g.host}, []string{c.Leader().Host})
			stuck.send(strings.Fields(command)...)
			time.Sleep(500 * time.Millisecond)
			check(t, stuck.Close())
			p.want(":1", "EXPIRE", "k", "90")
			c.Net.Heal()
			time.Sleep(10 * time.Second)
			p.wantTTL("k", 80*time.Second)
		})
	}
}

func TestPollingCommitsNothing(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		p := g.dial()
		p.want("+OK", "SET", "k", "a", "NX", "EX", "60")
		before := c.Leader().Status().AppliedIndex
		for range 50 {
			p.want("$-1", "SET", "k", "b", "NX", "EX", "60")
			p.want(":0", eval(checkDelete, "k", "b")...)
			p.want(":0", eval(takeIfFree, "k", "b", "5000")...)
			p.want("$-1", eval(takeOrRenew, "k", "b", "5000")...)
		}
		if commits := c.Leader().Status().AppliedIndex - before; commits > 2 { // ticks
			t.Errorf("200 polls cost %d commits", commits)
		}
	})
}

func TestExclusionThroughFailovers(t *testing.T) {
	withGateway(t, 3, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		gateways := []*gateway{g, startGateway(t, c, "other", Config{})}
		var holders, grants atomic.Int64
		var stop atomic.Bool
		var workers sync.WaitGroup
		for i := range 4 {
			workers.Go(func() {
				p := gateways[i%2].dial()
				for n := 0; !stop.Load(); n++ {
					value := fmt.Sprint(i, "/", n)
					got := p.do(eval(takeOrRenew, "k", value, "3000")...)
					if got == ":1" {
						if grants.Add(1); holders.Add(1) > 1 {
							t.Error("two holders")
						}
						time.Sleep(50 * time.Millisecond)
						holders.Add(-1)
						got = p.do(eval(checkDelete, "k", value)...)
					}
					if got == hungUp {
						p = gateways[n%2].dial()
					}
					time.Sleep(time.Duration(20+i) * time.Millisecond)
				}
			})
		}
		for _, fail := range []func(*virtual.Node){(*virtual.Node).Kill, (*virtual.Node).PowerOff} {
			leader := c.WaitReady()
			fail(leader)
			c.WaitLeader(leader)
			before := grants.Load()
			virtual.Eventually(t, func() error {
				if grants.Load() < before+10 {
					return fmt.Errorf("%d grants since the failover", grants.Load()-before)
				}
				return nil
			})
			leader.Start()
		}
		stop.Store(true)
		workers.Wait()
	})
}

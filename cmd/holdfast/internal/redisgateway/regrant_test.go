package redisgateway

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// jedisTimeout is the shortest default timeout among the tested drivers that lock again with the same value.
const jedisTimeout = 2 * time.Second

var (
	retakeLock  = eval(takeOrRenew, "k", "a", "60000")
	extendLock  = eval(checkExpire, "k", "a", "60000")
	releaseLock = eval(checkDelete, "k", "a")
)

// adoptions are acquires that extend the lock "k" if it has the value "a", with the TTL that they leave of 60 s.
var adoptions = map[string]struct {
	command []string
	ttl     time.Duration
}{
	"longer":  {eval(takeOrRenew, "k", "a", "90000"), 90 * time.Second},
	"shorter": {eval(takeOrRenew, "k", "a", "40000"), 40 * time.Second},
	"added": {eval(`if redis.call("set", KEYS[1], ARGV[1], "NX", "PX", 30000) then return 1 end
		return redis.call("pexpire", KEYS[1], redis.call("pttl", KEYS[1]) + 30000)`, "k", "a"), 90 * time.Second},
}

// Whatever has happened to a lock before, and wherever its release is delayed, that release ends no later acquire.
func TestDelayedReleaseNeverEndsALaterAcquire(t *testing.T) {
	type history struct {
		at      string
		command []string
	}
	histories := map[string]history{
		"renewed":           {"gateway", extendLock},
		"renewed elsewhere": {"other", extendLock},
		"polled elsewhere":  {"other", []string{"GET", "k"}},
		"adopted":           {"gateway", retakeLock},
		"adopted elsewhere": {"other", retakeLock},
	}
	run := func(name string, before history, release [][]string, adopt []string, adoptAt string, failover bool) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withGateway(t, map[bool]int{false: 1, true: 3}[failover], func(t *testing.T, c *virtual.Cluster, g *gateway) {
				link := g.tap()
				at := map[string]*gateway{"gateway": g, "other": startGateway(t, c, "other", Config{})}
				g.dial().want(":1", retakeLock...)
				at[before.at].dial().do(before.command...)

				link.delay(true)
				stuck := g.dial()
				for _, command := range release {
					stuck.send(command...)
				}
				time.Sleep(jedisTimeout)
				check(t, stuck.Close())
				time.Sleep(2 * slowCommand)
				link.delay(false)

				at[adoptAt].dial().want(":1", adopt...)
				if failover {
					failOver(c)
				}
				if link.deliver(c) == 0 {
					t.Fatal("no release was delayed")
				}
				at["other"].dial().want("$-1", "SET", "k", "rival", "NX", "EX", "60")
				g.dial().want(":1", releaseLock...)
				g.dial().want("$-1", "GET", "k")
			})
		})
	}

	for _, adoptAt := range []string{"gateway", "other"} {
		for name, before := range histories {
			run(name+"/"+adoptAt, before, releases["script"], retakeLock, adoptAt, false)
			run(name+"/"+adoptAt+"/failover", before, releases["script"], retakeLock, adoptAt, true)
		}
		for name, release := range releases {
			run(name+"/"+adoptAt, histories["renewed"], release, retakeLock, adoptAt, false)
		}
		for name, adoption := range adoptions {
			run(name+"/"+adoptAt, histories["renewed"], releases["script"], adoption.command, adoptAt, false)
		}
	}
}

// The gateway cannot see that its caller has left, and finds the successor when the network heals.
func TestReleaseOfATimedOutCallerSparesTheSuccessor(t *testing.T) {
	for name, release := range releases {
		for _, delay := range []time.Duration{jedisTimeout + 50*time.Millisecond, DefaultCommandTimeout, 6 * time.Second} {
			withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
				link := g.tap()
				stuck, other := g.dial(), startGateway(t, c, "other", Config{}).dial()
				stuck.want(":1", retakeLock...)
				stuck.want(":1", extendLock...)

				link.pause(true)
				for _, command := range release {
					stuck.send(command...)
				}
				healed := time.After(delay)
				time.Sleep(jedisTimeout)
				other.want(":1", retakeLock...)

				<-healed
				link.pause(false)
				time.Sleep(10 * time.Second)
				if got := other.do("GET", "k"); got != "$a" {
					t.Errorf("%s, delayed by %v: the adopted lock has ended", name, delay)
				}
			})
		}
	}
}

func TestAdoptionSetsItsTTL(t *testing.T) {
	for name, adoption := range adoptions {
		withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
			link := g.tap()
			p := g.dial()
			p.want(":1", retakeLock...)
			p.want(":1", adoption.command...)
			p.wantTTL("k", adoption.ttl)

			if ops := link.takeOps(); strings.Count(ops, "G") != 1 {
				t.Errorf("%s: the requests were %s", name, ops)
			}
			p.want(":1", releaseLock...)
		})
	}
}

// Only an acquire changes the token. Otherwise a renewer or a poller could make a release fail.
func TestOnlyAnAdoptionRegrants(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		link := g.tap()
		startGateway(t, c, "other", Config{}).dial().want(":1", retakeLock...)
		p := g.dial()
		p.want(":1", extendLock...)
		p.want("$-1", eval(takeOrRenew, "k", "rival", "60000")...)
		p.play(`
			GET k -> $a
			SET k a NX EX 60 -> $-1
			SET k a NX EX 60 GET -> $a
			SET k a XX EX 70 -> +OK
			EXPIRE k 30 -> :1
			WATCH k -> +OK`)
		if ops := link.takeOps(); strings.Contains(ops, "G") {
			t.Errorf("the requests were %s", ops)
		}

		p.want(":1", retakeLock...)
		p.want(":1", releaseLock...)
		if ops := link.takeOps(); ops != "WGR" {
			t.Errorf("an adoption and its release have made the requests %s", ops)
		}
	})
}

// A renewer or a poller overlaps the release at every phase. The release succeeds, and frees the key.
func TestRenewerDoesNotFailItsRelease(t *testing.T) {
	racers := map[string][]string{"renewer": extendLock, "poller": {"GET", "k"}}
	for name, racer := range racers {
		for _, racerAt := range []string{"gateway", "other"} {
			for _, fault := range []string{"none", "stall", "failover"} {
				t.Run(fmt.Sprint(name, "/", racerAt, "/", fault), func(t *testing.T) {
					t.Parallel()
					for lead := time.Duration(0); lead <= 3*virtual.DiskLatency; lead += virtual.DiskLatency {
						withGateway(t, 3, func(t *testing.T, c *virtual.Cluster, g *gateway) {
							at := map[string]*gateway{"gateway": g, "other": startGateway(t, c, "other", Config{})}
							holder, background := g.dial(), at[racerAt].dial()
							holder.want(":1", retakeLock...)
							holder.want(":1", retakeLock...)
							background.want(":1", extendLock...)
							time.Sleep(virtual.Prompt)

							race := func() {
								background.send(racer...)
								time.Sleep(lead)
								holder.send(releaseLock...)
							}
							switch fault {
							case "stall":
								stall(c, 6*time.Second, race)
							case "failover":
								race()
								failOver(c)
							default:
								race()
							}

							if got := holder.receive(); got != ":1" {
								t.Errorf("%v behind: the release got %q", lead, got)
							}
							background.receive()
							holder.want("$-1", "GET", "k")
						})
					}
				})
			}
		}
	}
}

// RedLock.net extends with a script that would also take the free key, so each extension is a regrant.
func TestReleaseFollowsARegrantWhileItsCallerWaits(t *testing.T) {
	for name, release := range releases {
		for _, failover := range []bool{false, true} {
			withGateway(t, 3, func(t *testing.T, c *virtual.Cluster, g *gateway) {
				link := g.tap()
				holder, renewer := g.dial(), startGateway(t, c, "other", Config{}).dial()
				holder.want(":1", retakeLock...)
				holder.want(":1", retakeLock...)

				link.pause(true)
				for _, command := range release {
					holder.send(command...)
				}
				time.Sleep(virtual.Prompt)
				renewer.want(":1", retakeLock...)
				if failover {
					failOver(c)
				}
				link.pause(false)

				var got string
				for range release {
					got = holder.receive()
				}
				if got != ":1" && got != "$a" && got != "*1 :1" {
					t.Errorf("%s, failover: %v: got %q", name, failover, got)
				}
				holder.want("$-1", "GET", "k")
			})
		}
	}
}

// Threads that share a value all hold its lock. Their regrants must not starve each other, or a plain renewer.
func TestConcurrentAdoptionsAllSucceed(t *testing.T) {
	withGateway(t, 3, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		gateways := []*gateway{g, startGateway(t, c, "other", Config{})}
		g.dial().want(":1", retakeLock...)
		var threads sync.WaitGroup
		for i := range 100 {
			p := gateways[i%2].dial()
			command := retakeLock
			if i%10 == 0 {
				command = extendLock
			}
			threads.Go(func() {
				for range 40 {
					time.Sleep(time.Duration(i%20) * virtual.DiskLatency / 10)
					p.want(":1", command...)
				}
			})
		}
		threads.Wait()
		g.dial().want(":1", releaseLock...)
	})
}

// The leader dies at every phase of a reentrant acquire. The key is never free, although a rival polls.
func TestRegrantSurvivesALeaderChange(t *testing.T) {
	for phase := time.Duration(0); phase < 4*virtual.DiskLatency; phase += virtual.DiskLatency / 2 {
		withGateway(t, 3, func(t *testing.T, c *virtual.Cluster, g *gateway) {
			holder, rival := g.dial(), startGateway(t, c, "other", Config{}).dial()
			holder.want(":1", retakeLock...)
			rival.want("$-1", "SET", "k", "rival", "NX", "EX", "60")

			holder.send(retakeLock...)
			time.Sleep(phase)
			failOver(c)
			rival.want("$-1", "SET", "k", "rival", "NX", "EX", "60")
			if got := holder.receive(); got != ":1" {
				t.Errorf("failover after %v: got %q", phase, got)
			}
			holder.want(":1", releaseLock...)
			rival.want("+OK", "SET", "k", "rival", "NX", "EX", "60")
		})
	}
}

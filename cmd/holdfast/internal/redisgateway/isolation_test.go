package redisgateway

import (
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// redis-py extends a lock by adding to its TTL. If one addition is lost, the lock ends before its holder expects.
func TestConcurrentAdditionsToATTLAllCount(t *testing.T) {
	const add = `return redis.call("pexpire", KEYS[1], redis.call("pttl", KEYS[1]) + ARGV[1])`
	withGateway(t, 1, func(t *testing.T, _ *virtual.Cluster, g *gateway) {
		peers := []*peer{g.dial(), g.dial(), g.dial()}
		peers[0].want("+OK", "SET", "k", "a", "NX", "EX", "10")
		for _, p := range peers {
			p.send(eval(add, "k", "20000")...)
		}
		for _, p := range peers {
			if got := p.receive(); got != ":1" {
				t.Errorf("got %q", got)
			}
		}
		time.Sleep(69 * time.Second)
		peers[0].want("$a", "GET", "k")
		time.Sleep(2 * time.Second)
		peers[0].want("$-1", "GET", "k")
	})
}

// WATCH cannot fail in Redis, so a driver need not wait for its reply.
func TestFailedWatchAbortsTheTransaction(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		p := g.dial()
		p.want("+OK", "SET", "k", "a", "NX", "EX", "600")
		const aborted = "MULTI -> +OK\nDEL k -> +QUEUED\nEXEC -> -EXECABORT…\nGET k -> $a"
		p.want("-HOLDFAST…", "WATCH", "k", "other")
		p.play(aborted)
		c.Net.Partition([]string{g.host}, []string{c.Leader().Host})
		p.want("-TRYAGAIN…", "WATCH", "k")
		c.Net.Heal()
		p.play(aborted)
		p.play("WATCH k other -> -HOLDFAST…\nUNWATCH -> +OK\nMULTI -> +OK\nDEL k -> +QUEUED\nEXEC -> *1 :1")
	})
}

// A driver that shares one connection gives up on the commands behind a stuck one too.
func TestCommandBehindAnAbandonedOneIsDropped(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		stuck, p := g.dial(), startGateway(t, c, "other", Config{}).dial()
		p.want("+OK", "SET", "k", "a", "NX", "EX", "1")
		stuck.want("$a", "GET", "k")
		c.Net.Partition([]string{g.host}, []string{c.Leader().Host})
		_, _ = stuck.Write(append(frame("GET", "k"), frame("DEL", "k")...))
		time.Sleep(1500 * time.Millisecond)
		check(t, stuck.Close())
		p.want("+OK", "SET", "k", "b", "NX", "EX", "60")
		c.Net.Heal()
		time.Sleep(10 * time.Second)
		p.want("$b", "GET", "k")
	})
}

// The first GET of a lock through another gateway renews it, which must not look like a change.
func TestOnlyAChangeAbortsAWatch(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		p, bystander := g.dial(), startGateway(t, c, "other", Config{}).dial()
		bystander.want("$-1", "GET", "k")
		c.Net.SetLatency("other", c.Leader().Host, 20*time.Millisecond)
		for lead := time.Duration(0); lead < 80*time.Millisecond; lead += 4 * time.Millisecond {
			p.want("+OK", "SET", "k", "a", "NX", "EX", "60")
			bystander.send("GET", "k")
			time.Sleep(lead)
			p.play("WATCH k -> +OK\nGET k -> $a")
			if got := bystander.receive(); got != "$a" {
				t.Errorf("the bystander got %q", got)
			}
			p.play("TTL k -> :60\nMULTI -> +OK\nDEL k -> +QUEUED\nEXEC -> *1 :1")
		}
		p.play("SET k a NX EX 60 -> +OK\nWATCH k -> +OK")
		bystander.want(":1", "EXPIRE", "k", "60")
		p.play("MULTI -> +OK\nDEL k -> +QUEUED\nEXEC -> *-1")
	})
}

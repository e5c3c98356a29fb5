package redisgateway

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// batch sends a command for each of n keys without waiting, checks the replies, and returns how long they took.
func (p *peer) batch(n int, want string, command func(key string) []string) time.Duration {
	p.t.Helper()
	var frames []byte
	for i := range n {
		frames = append(frames, frame(command(fmt.Sprint("k", i))...)...)
	}
	began := time.Now()
	go func() { _, _ = p.Write(frames) }()
	for i := range n {
		if got := p.receive(); !matches(got, want) {
			p.t.Fatalf("reply %d is %q, want %q", i, got, want)
		}
	}
	return time.Since(began)
}

func setFor5s(key string) []string   { return []string{"SET", key, "a", "NX", "EX", "5"} }
func extendBy5s(key string) []string { return eval(checkExpire, key, "a", "5000") }

func TestOneConnectionExtendsManyLocks(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, _ *virtual.Cluster, g *gateway) {
		p := g.dial()
		p.batch(maxPipelined+300, "+OK", setFor5s)
		time.Sleep(4 * time.Second)
		p.batch(maxPipelined+300, ":1", extendBy5s)
	})
}

func TestPipelineKeepsEachKeysOrder(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, _ *virtual.Cluster, g *gateway) {
		p := g.dial()
		var frames []byte
		var want []string
		for i := range 30 {
			key, value := fmt.Sprint("k", i%3), fmt.Sprint(i)
			frames = slices.Concat(frames, frame("SELECT", fmt.Sprint(i%2)), frame("SET", key, value, "NX", "EX", "9"), frame("ECHO", value),
				frame("WATCH", key), frame("GET", key), frame("MULTI"), frame("DEL", key), frame("EXEC"))
			want = append(want, "+OK", "+OK", "$"+value, "+OK", "$"+value, "+OK", "+QUEUED", "*1 :1")
		}
		_, _ = p.Write(frames)
		for i := range want {
			if got := p.receive(); got != want[i] {
				t.Fatalf("reply %d is %q, want %q", i, got, want[i])
			}
		}
	})
}

func TestTimeoutsCountFromArrival(t *testing.T) {
	for _, connected := range []bool{false, true} {
		withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
			p := g.dial()
			if connected {
				p.want("$-1", "GET", "k")
			}
			c.Leader().Kill()
			time.Sleep(virtual.Prompt)
			del := func(key string) []string { return []string{"DEL", key} }
			oneKey := p.batch(4, "-TRYAGAIN…", func(string) []string { return del("k") })
			overLimit := p.batch(maxPipelined+1000, "-…", del)
			if max(oneKey, overLimit) > DefaultCommandTimeout+slowCommand {
				t.Errorf("the errors took %v for one key, and %v for more commands than fit", oneKey, overLimit)
			}
		})
	}
}

// Each extension of one key waits for a commit of its own, so 150 of them take longer than a second.
func TestReplyIsNeverOlderThanItsLock(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, _ *virtual.Cluster, g *gateway) {
		p := g.dial()
		p.play("SET extended a NX EX 1 -> +OK\nSET read a NX EX 1 -> +OK\nSET slow a NX EX 9 -> +OK")
		began := time.Now()
		_, _ = p.Write(slices.Concat(frame("SET", "first", "a", "NX", "EX", "1"), slices.Repeat(frame("EXPIRE", "slow", "9"), 150),
			frame("SET", "last", "a", "NX", "EX", "1"), frame("EXPIRE", "extended", "1"), frame("GET", "read")))
		if got := p.receive(); got != "+OK" || time.Since(began) > virtual.Prompt {
			t.Errorf("the first reply is %q, after %v", got, time.Since(began))
		}
		for range 150 {
			p.receive()
		}
		for range 3 {
			if got := p.receive(); !matches(got, "-HOLDFAST the lock expired…") {
				t.Errorf("got %q after %v", got, time.Since(began))
			}
		}
	})
}

// WATCH blocks the reader, so the DEL is overdue by the time it is read. A driver may have sent it again by then.
func TestDelBehindASlowWatchIsNotExecuted(t *testing.T) {
	withGateway(t, 3, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		p := g.dial()
		p.want("+OK", "SET", "x", "a", "NX", "EX", "60")
		g.deafen()
		p.send("WATCH", "k")
		time.Sleep(10 * time.Millisecond)
		p.send("DEL", "x")
		time.Sleep(4 * time.Second)
		c.Net.Heal()
		if watch, del := p.receive(), p.receive(); watch != "+OK" || !matches(del, "-TRYAGAIN…") {
			t.Errorf("got %q and %q", watch, del)
		}
		p.want("$a", "GET", "x")
	})
}

// Tasks poll a key on the connection that also extends it.
func TestPollersDoNotHoldUpAnExtension(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		p, other := g.dial(), startGateway(t, c, "other", Config{}).dial()
		p.want("$-1", "GET", "k")
		c.Net.SetLatency(g.host, c.Leader().Host, time.Millisecond)
		for _, poll := range []struct {
			command []string
			reply   string
		}{
			{[]string{"EXISTS", "k"}, ":1"}, {[]string{"GET", "k"}, "$a"}, {[]string{"TTL", "k"}, ":5"}, {setFor5s("k"), "$-1"},
			{eval(takeOrRenew, "k", "b", "5000"), "$-1"}, {eval(checkDelete, "k", "b"), ":0"}, {eval(checkOwner, "k", "a"), ":1"},
		} {
			other.want("+OK", setFor5s("k")...)
			began := time.Now()
			_, _ = p.Write(append(slices.Repeat(frame(poll.command...), 300), frame(extendBy5s("k")...)...))
			for range 300 {
				if got := p.receive(); got != poll.reply {
					t.Fatalf("%q: got %q, want %q", poll.command, got, poll.reply)
				}
			}
			if got := p.receive(); got != ":1" || time.Since(began) > slowCommand {
				t.Errorf("behind %q, the extension got %q after %v", poll.command, got, time.Since(began))
			}
			other.want(":1", "DEL", "k")
		}
	})
}

func TestSharedReadIsNeverStale(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, _ *virtual.Cluster, g *gateway) {
		p, other := g.dial(), g.dial()
		other.play("SET k a NX EX 60 -> +OK\nSET slow a NX EX 60 -> +OK")
		// The extensions keep the first GET in the pipeline until the EXISTS has arrived.
		_, _ = p.Write(append(slices.Repeat(frame("EXPIRE", "slow", "60"), 50), frame("GET", "k")...))
		time.Sleep(100 * time.Millisecond)
		other.want(":1", "DEL", "k")
		get := frame("GET", "k")
		_, _ = p.Write(slices.Concat(frame("EXISTS", "k"), get, frame("SET", "k", "b", "NX", "EX", "60"), get, frame("DEL", "k"), get))
		for i, want := range append(slices.Repeat([]string{":1"}, 50), "$a", ":0", "$-1", "+OK", "$b", ":1", "$-1") {
			if got := p.receive(); got != want {
				t.Errorf("reply %d is %q, want %q", i, got, want)
			}
		}
	})
}

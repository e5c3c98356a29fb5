package redisgateway

import (
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// Each test here has a release that fails and leaves its key taken, although freeing it would be harmless. The gateway cannot
// tell that case from its twin, in which the caller has timed out with its connection open, and has locked the key again
// with the same value. Freeing the key there would admit a second holder.

// withTwins runs a test for a caller that waits for its release, and for one that locks again. The key "k" must stay taken.
func withTwins(t *testing.T, test func(t *testing.T, c *virtual.Cluster, g *gateway, locksAgain bool)) {
	for name, locksAgain := range map[string]bool{"the caller waits": false, "the caller locks again": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withGateway(t, 3, func(t *testing.T, c *virtual.Cluster, g *gateway) {
				test(t, c, g, locksAgain)

				p := g.dial()
				p.play("SET k rival NX EX 60 -> $-1")
				if !locksAgain { // only this caller may repeat its release
					p.want(":1", eval(checkDelete, "k", "a")...)
					p.play("SET k rival NX EX 60 -> +OK")
				}
			})
		})
	}
}

// In both twins, the grant that the gateway remembers has ended, and a newer one has the same value.
func TestReleaseOfAStaleTokenInAFailoverLeavesTheKey(t *testing.T) {
	withTwins(t, func(t *testing.T, c *virtual.Cluster, g *gateway, locksAgain bool) {
		const acquire = "SET k a NX EX 60 -> +OK"
		release := eval(checkDelete, "k", "a")
		link := g.tap()
		p, other := g.dial(), startGateway(t, c, "other", Config{}).dial()
		other.play(acquire)
		p.want(":1", eval(checkExpire, "k", "a", "90000")...)
		if !locksAgain { // the release below is meant for a second grant
			other.want(":1", release...)
			other.play(acquire)
		}

		link.delay(true)
		p.send(release...)
		time.Sleep(200 * time.Millisecond)
		link.delay(false)
		if locksAgain { // the release has ended the first grant, but its reply is lost
			link.deliver(c)
			other.play(acquire)
		}

		failOver(c)
		if got := p.receive(); !matches(got, "-INDETERMINATE…") {
			t.Errorf("the release got %q", got)
		}
	})
}

// In both twins, the release is overdue when it finds that the grant has been renewed since its arrival.
func TestReleaseBehindAFirstExtensionInAStallLeavesTheKey(t *testing.T) {
	withTwins(t, func(t *testing.T, c *virtual.Cluster, g *gateway, locksAgain bool) {
		retake := eval(takeOrRenew, "k", "a", "60000")
		holder, watchdog := g.dial(), g.dial()
		holder.want(":1", retake...)

		stall(c, 800*time.Millisecond, func() {
			watchdog.send(eval(checkExpire, "k", "a", "60000")...)
			time.Sleep(100 * time.Millisecond)
			holder.send(eval(checkDelete, "k", "a")...)
			time.Sleep(DefaultCommandTimeout + 100*time.Millisecond)
			if locksAgain { // so that the adoption reaches the leader before the release is repeated
				for _, n := range c.Nodes {
					c.Net.Cut(g.host, n.Host)
				}
			}
		})
		if locksAgain {
			startGateway(t, c, "other", Config{}).dial().want(":1", retake...)
			c.Net.Heal()
		}

		if got := watchdog.receive(); got != ":1" {
			t.Errorf("the extension got %q", got)
		}
		if got := holder.receive(); !matches(got, "-TRYAGAIN the release waited…") {
			t.Errorf("the release got %q", got)
		}
	})
}

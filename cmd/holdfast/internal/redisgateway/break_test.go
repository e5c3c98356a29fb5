package redisgateway

import (
	"testing"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// An operator selects a lock, and its holder then adopts it, or releases it and takes the key again.
func TestBreakFollowsAdoptionsButSparesTheNextLock(t *testing.T) {
	for _, route := range []string{"break", "break-graceful", "break-all", "break-all-graceful"} {
		for name, sameLock := range map[string]bool{"adopted": true, "taken again": false} {
			t.Run(route+", "+name, func(t *testing.T) {
				t.Parallel()
				withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
					holder := g.dial()
					holder.want(":1", retakeLock...)
					holder.want(":1", retakeLock...)
					selected := c.Leader().Locks("").Locks[0].Token

					if !sameLock {
						holder.want(":1", releaseLock...)
					}
					for range 3 {
						holder.want(":1", retakeLock...)
					}
					if c.Leader().Locks("").Locks[0].Token == selected {
						t.Fatal("the token has not changed")
					}

					change := adminapi.Change{Key: "k", Token: selected}
					if route != "break" && route != "break-graceful" {
						change = adminapi.Change{Prefix: "k", ThroughToken: selected}
					}
					err := c.Leader().Change("/v1/locks/"+route, change)
					if extended := holder.do(extendLock...) == ":1"; extended == sameLock {
						t.Errorf("the break returned %v, and an extension succeeded: %v", err, extended)
					}
				})
			})
		}
	}
}

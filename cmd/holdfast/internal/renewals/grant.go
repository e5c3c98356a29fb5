package renewals

import (
	"cmp"
	"fmt"
	"net"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/admin"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

const (
	// MaxDelay is how late a renewal may be. A job with the default lease is stopped 6.5 s after its renewal was due,
	// which leaves time to notice the delay and to move the leadership.
	MaxDelay = 2 * time.Second

	// clientInterval is the longest time between two renewals by an official client.
	clientInterval = 85 * time.Second
	// MaxInterval is the longest time between the renewals of a grant that is watched.
	MaxInterval = clientInterval + MaxDelay

	// rounding is by how much two lists can differ in a grant that has not changed.
	rounding = 2 * time.Millisecond
)

type state int

const (
	held     state = iota
	released       // or broken
	expired
	unlisted // from a partial sample, so it may still be held
)

// Grant is one sampled grant.
type Grant struct {
	Key   string
	Lease time.Duration

	holder    string
	client    string // the holder without its port
	state     state
	renewedAt time.Duration // or granted
	interval  time.Duration // before the first renewal that was seen; later ones may be delayed by failovers
}

// observe returns the grant, which is nil at first, updated from its row in a list.
func (g *Grant) observe(lock admin.Lock, clock time.Duration) *Grant {
	lease := millis(lock.LeaseMS)
	renewedAt := clock + millis(lock.RemainingMS) - lease
	if g == nil {
		host, _, _ := net.SplitHostPort(lock.HolderAddr)
		return &Grant{Key: lock.Key, Lease: lease, holder: Holder(lock), client: host + " " + lock.HolderLabel, renewedAt: renewedAt}
	}

	if renewedAt > g.renewedAt+rounding {
		g.interval = cmp.Or(g.interval, renewedAt-g.renewedAt)
		g.renewedAt = renewedAt
		g.Lease = lease
	}
	return g
}

// Holder names the holder of a lock for a message.
func Holder(lock admin.Lock) string {
	if lock.HolderLabel == "" {
		return escape.Text(lock.HolderAddr)
	}
	return escape.Text(lock.HolderLabel + " at " + lock.HolderAddr)
}

func (g *Grant) String() string { return fmt.Sprintf("%s (%s)", escape.Text(g.Key), g.holder) }

// Renews reports whether the grant has been seen renewing.
func (g *Grant) Renews() bool { return g.interval > 0 }

// Forget makes the next renewal count as the first.
func (g *Grant) Forget() { g.interval = 0 }

// hasDefaultLease allows for the millisecond that the leader adds to a gateway's lease.
func (g *Grant) hasDefaultLease() bool { return (g.Lease - client.DefaultLease).Abs() < rounding }

// usualInterval is that of an official client.
func (g *Grant) usualInterval() time.Duration { return min(g.Lease/3, clientInterval) }

// due is never earlier than usual, because the first renewal may have been an extra one.
func (g *Grant) due() time.Duration { return g.renewedAt + max(g.interval, g.usualInterval()) }

func (g *Grant) deadline() time.Duration { return g.renewedAt + g.Lease }

// abandonedAt is when a renewal is no longer worth waiting for.
func (g *Grant) abandonedAt() time.Duration { return g.renewedAt + min(g.Lease, MaxInterval) }

// Describe names the first of some grants, and counts the rest.
func Describe(grants []*Grant) string {
	if len(grants) == 1 {
		return grants[0].String()
	}
	return fmt.Sprintf("%v and %d more", grants[0], len(grants)-1)
}

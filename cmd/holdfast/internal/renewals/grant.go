package renewals

import (
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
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
	program   *program
	state     state
	renewedAt time.Duration // or granted
	schedule
}

// observe returns the grant of a row in a new list, updated from that row.
func (s *Sample) observe(lock adminapi.Lock, clock time.Duration) *Grant {
	g := s.grants[lock.Token]
	sinceRead := clock - s.clock
	lease := millis(lock.LeaseMS)
	renewedAt := clock + millis(lock.RemainingMS) - lease
	if g == nil {
		host, _, _ := net.SplitHostPort(lock.HolderAddr)
		client := host + " " + lock.HolderLabel
		return &Grant{
			Key: lock.Key, Lease: lease, renewedAt: renewedAt,
			holder: Holder(lock), client: client, program: s.programOf(client),
		}
	}

	if renewedAt > g.renewedAt+rounding {
		if g.mayRenewTwiceIn(sinceRead) { // the list shows only the last renewal
			g.Excuse()
		}
		g.program.add(g, renewedAt-g.renewedAt)
		g.add(renewedAt-g.renewedAt, g.usualInterval())
		g.renewedAt = renewedAt
		g.Lease = lease
	}
	return g
}

// nearlySteady reports whether the holder may be an official client whose timer fires late, as in a busy event loop. That is
// enough to wait for it, but is no proof against a voter, because work items of about that length look the same.
func (g *Grant) nearlySteady() bool {
	// With a shorter interval almost any gap is near it, and a wait under a faulty voter would use up the lease.
	canWait := g.usualInterval() >= MaxDelay
	return canWait && g.nearUsual()
}

// mayRenewTwiceIn reports whether two renewals of a holder with a schedule fit into d.
func (g *Grant) mayRenewTwiceIn(d time.Duration) bool {
	if g.Steady() {
		return d > g.interval
	}
	return g.nearlySteady() && d > g.usualInterval()
}

// Holder names the holder of a lock for a message.
func Holder(lock adminapi.Lock) string {
	if lock.HolderLabel == "" {
		return escape.Text(lock.HolderAddr)
	}
	return escape.Text(lock.HolderLabel + " at " + lock.HolderAddr)
}

func (g *Grant) String() string { return fmt.Sprintf("%s (%s)", escape.Text(g.Key), g.holder) }

// KeepsUsualInterval reports whether the holder renews just when an official client would.
func (g *Grant) KeepsUsualInterval() bool { return g.interval == g.usualInterval() }

// HasStopped reports whether a missing renewal means that a timer has stopped, and not that the gaps were equal by chance.
func (g *Grant) HasStopped() bool {
	return g.matches >= certainMatches || (g.Steady() && g.state == expired)
}

// usualInterval is that of an official client.
func (g *Grant) usualInterval() time.Duration { return min(g.Lease/3, clientInterval) }

// due is never earlier than usual, because an earlier renewal is not needed.
func (g *Grant) due() time.Duration { return g.renewedAt + max(g.interval, g.usualInterval()) }

func (g *Grant) deadline() time.Duration { return g.renewedAt + g.Lease }

// maxSilence is the time without a renewal after which a lease is nearly over.
func (g *Grant) maxSilence() time.Duration { return g.Lease * 2 / 3 }

func (g *Grant) nearlyOverAt() time.Duration { return g.renewedAt + g.maxSilence() }

// abandonedAt is when a renewal is no longer worth waiting for.
func (g *Grant) abandonedAt() time.Duration { return g.renewedAt + min(g.Lease, MaxInterval) }

// Select returns the grants that match.
func Select(grants []*Grant, matches func(*Grant) bool) []*Grant {
	return slices.DeleteFunc(slices.Clone(grants), func(g *Grant) bool { return !matches(g) })
}

// Describe names the first of some grants, and counts the rest.
func Describe(grants []*Grant) string {
	if len(grants) == 1 {
		return grants[0].String()
	}
	return fmt.Sprintf("%v and %d more", grants[0], len(grants)-1)
}

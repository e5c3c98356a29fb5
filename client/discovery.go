package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

const (
	// growLoad is the number of calls on the least loaded session at which another session is opened. Below
	// it, callers batch best on a single connection.
	growLoad = 512
	// maxAcquires limits the unanswered acquires per session. It is well below the limit at which the
	// server applies backpressure and stops reading; otherwise a release could be stuck behind the acquires
	// that are waiting for it.
	maxAcquires = 8192
	// maxRedirects limits the redirects that one call follows.
	maxRedirects = 16
	// maxSecretRefusals is how many consecutive times a sole endpoint must reject the secret before the
	// client gives up. See secretRejection.
	maxSecretRefusals = 6
	// maxHints limits the leader addresses learned from redirects that are kept besides the endpoints.
	maxHints = 8

	// Backoff per address. An election takes well under a second, callers are blocked until it ends, and
	// several may follow one another. So the backoff stays at or below electionBackoff for electionTime,
	// and only then rises to maxBackoff.
	firstBackoff    = 20 * time.Millisecond
	electionBackoff = 100 * time.Millisecond
	electionTime    = 2 * time.Second
	maxBackoff      = 400 * time.Millisecond
	growPause       = time.Second
)

// addr is the discovery state of one address. Guarded by Client.mu.
type addr struct {
	endpoint bool          // passed to Open; never evicted
	dialing  bool          // a handshake is in progress
	fails    int           // consecutive failures
	began    time.Duration // time of the first of them
	refused  int           // consecutive rejections of the secret
	next     time.Duration // earliest time of the next attempt
	err      error         // the latest failure
}

// recordFailure notes a failed attempt and backs the address off exponentially, with jitter. Requires c.mu.
func (c *Client) recordFailure(address string, err error, now time.Duration) {
	a := c.addrs[address]
	if a == nil {
		return
	}
	a.err = err
	if a.refused++; !isBadSecret(err) {
		a.refused = 0
	}
	pause := min(firstBackoff<<min(a.fails, 10), electionBackoff)
	if a.fails == 0 {
		a.began = now
	}
	if now-a.began >= electionTime {
		pause = maxBackoff
	}
	a.fails++
	a.next = now + pause/2 + rand.N(pause/2)
}

// resetBackoff records that address has answered a call as the leader. It resets the backoff of every
// address, so that failures during this discovery do not slow down the next one. Requires c.mu.
func (c *Client) resetBackoff(address string) {
	for name, a := range c.addrs {
		a.fails, a.refused, a.next = 0, 0, 0
		if name == address {
			a.err = nil
		}
	}
}

// addHint records the leader address from a redirect. A new address is tried immediately. One that has just
// failed still waits up to firstBackoff, so that stale hints and redirect loops cannot cause a connection
// storm. Requires c.mu.
func (c *Client) addHint(leader, from string, now time.Duration) {
	if leader == "" || leader == from {
		return
	}
	if _, _, err := net.SplitHostPort(leader); err != nil {
		c.logLocked(slog.LevelWarn, "server sent an invalid leader address", "addr", leader, "from", from)
		return
	}
	a := c.addrs[leader]
	if a == nil {
		if !c.makeRoomForHint() {
			return // every hint is being dialed
		}
		a = &addr{}
		c.addrs[leader] = a
	}
	if a.next > now+firstBackoff {
		a.next = now + firstBackoff
	}
	poke(c.wakeDiscovery)
}

// makeRoomForHint reports whether another hint fits, evicting the one with the most failures if necessary.
// Requires c.mu.
func (c *Client) makeRoomForHint() bool {
	hints, worst, most := 0, "", -1
	for name, a := range c.addrs {
		if a.endpoint {
			continue
		}
		hints++
		if !a.dialing && a.fails > most {
			worst, most = name, a.fails
		}
	}
	if hints < maxHints {
		return true
	}
	delete(c.addrs, worst)
	return worst != ""
}

// startDiscovery starts leader discovery, or wakes it if it is running. Requires c.mu.
func (c *Client) startDiscovery() {
	if c.discovering {
		poke(c.wakeDiscovery)
		return
	}
	c.discovering = true
	for _, a := range c.addrs {
		if isBadSecret(a.err) {
			a.err = nil // only rejections during this discovery count
		}
	}
	c.wg.Add(1)
	go c.discoverLeader()
}

// discoverLeader tries all known addresses in parallel, each with its own backoff, until no call needs a
// leader. At most one instance runs at a time.
func (c *Client) discoverLeader() {
	defer c.wg.Done()
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	t := time.NewTimer(0)
	defer t.Stop()
	for {
		c.lock()
		if !c.needsLeader() {
			c.discovering = false
			c.unlock()
			return
		}
		now := c.now()
		sleep := maxBackoff
		for name, a := range c.addrs {
			switch {
			case a.dialing:
			case a.next <= now:
				a.dialing = true
				c.wg.Add(1)
				go c.tryAddr(ctx, name)
			default:
				sleep = min(sleep, a.next-now)
			}
		}
		c.unlock()
		t.Reset(sleep)
		select {
		case <-t.C:
		case <-c.wakeDiscovery:
		case <-ctx.Done():
		}
	}
}

// tryAddr performs one handshake for discoverLeader and records the result.
func (c *Client) tryAddr(ctx context.Context, address string) {
	defer c.wg.Done()
	g, moved, err := c.handshake(ctx, address)
	c.lock()
	defer c.unlock()
	now := c.now()
	a := c.addrs[address]
	a.dialing = false
	switch {
	case g != nil && c.needsLeader():
		a.err = nil
		c.addSession(g, now)
	case g != nil:
		c.afterUnlock(func() { _ = g.conn.Close() })
	case ctx.Err() != nil: // discovery has ended; the address is not at fault
	case moved != nil:
		c.recordFailure(address, moved, now)
		c.addHint(moved.leader, address, now)
	default:
		c.recordFailure(address, err, now)
		if why := c.secretRejection(); why != nil {
			c.settleWaiting(ErrRefused, why, func(*call) bool { return true })
		}
	}
	poke(c.wakeDiscovery)
}

// secretRejection returns the refusal if every address has rejected the client's secret, in which case
// waiting is pointless. A sole address must reject it maxSecretRefusals times, because it may be a load
// balancer for several nodes, some of which have not reloaded their ACL file yet. Requires c.mu.
func (c *Client) secretRejection() error {
	var why error
	for _, a := range c.addrs {
		if !isBadSecret(a.err) || len(c.addrs) == 1 && a.refused < maxSecretRefusals {
			return nil
		}
		why = a.err
	}
	return why
}

func isBadSecret(err error) bool {
	var why *wire.Refusal
	return errors.As(err, &why) && why.Code == wire.CodeBadSecret
}

// grow opens an additional session to the leader. Requires c.mu.
func (c *Client) grow(address string) {
	now := c.now()
	if c.growing || c.closed || now < c.growAt {
		return
	}
	c.growing = true
	c.wg.Add(1)
	go func() {
		defer c.wg.Done()
		g, _, err := c.handshake(c.ctx, address)
		c.lock()
		defer c.unlock()
		c.growing = false
		now := c.now()
		c.growAt = now + growPause
		switch {
		case g == nil:
			c.logLocked(slog.LevelDebug, "failed to open an additional session", "addr", address, "reason", err)
		case c.closed || !c.hasSessionTo(address):
			c.afterUnlock(func() { _ = g.conn.Close() })
		default:
			c.growAt = now
			c.addSession(g, now)
		}
	}()
}

// hasSessionTo reports whether there is a usable session to address. Requires c.mu.
func (c *Client) hasSessionTo(address string) bool {
	return slices.ContainsFunc(c.sessions, func(s *session) bool { return s.addr == address && s.usable() })
}

// whyNoLeader returns an error that lists the latest failure of each address. Requires c.mu.
func (c *Client) whyNoLeader() error {
	var all []error
	for name, a := range c.addrs {
		err := a.err
		if err == nil {
			err = errNoReplyYet
		}
		all = append(all, fmt.Errorf("%s: %w", name, terse{err}))
	}
	slices.SortFunc(all, func(a, b error) int { return cmp.Compare(a.Error(), b.Error()) })
	return opaque{joined(all)}
}

// joined is like errors.Join but formats on one line.
type joined []error

func (j joined) Unwrap() []error { return j }
func (j joined) Error() string {
	s := ""
	for i, err := range j {
		if i > 0 {
			s += "; "
		}
		s += err.Error()
	}
	return s
}

var errNoReplyYet = errors.New("no reply yet")

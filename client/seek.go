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
	// growLoad is how many calls the least busy session must have before another
	// one is opened: a few callers share one connection best.
	growLoad = 512
	// maxAcquires is how many unanswered acquires a session may have. It stays
	// well below the bound at which a server stops reading a session, or a release
	// would be stuck behind the acquires that wait for it.
	maxAcquires = 8192
	// maxHops is how often one call follows a redirect.
	maxHops = 16
	// refusals of one address are as good as those of all.
	refusals = 6
	// maxHints is how many addresses are remembered beyond the endpoints.
	maxHints = 8

	// An election takes well under a second, and callers wait for its end. For two seconds, as
	// there may be a few in a row, an address is asked often, then less.
	firstBackoff    = 20 * time.Millisecond
	electionBackoff = 100 * time.Millisecond
	electionTime    = 2 * time.Second
	lastBackoff     = 400 * time.Millisecond
	growPause       = time.Second
)

// addr is what is known of one address. Guarded by Client.mu.
type addr struct {
	endpoint bool          // given to Open: never forgotten
	busy     bool          // being tried
	fails    int           // in a row
	began    time.Duration // the first of them
	refused  int           // of them, the latest that were of this client's secret
	next     time.Duration // not tried before
	err      error         // of the latest failure
}

// failed makes an address wait longer after each failure, with jitter. Needs c.mu.
func (c *Client) failed(address string, err error, now time.Duration) {
	a := c.addrs[address]
	if a == nil {
		return
	}
	a.err = err
	if a.refused++; !unwelcome(err) {
		a.refused = 0
	}
	pause := min(firstBackoff<<min(a.fails, 10), electionBackoff)
	if a.fails == 0 {
		a.began = now
	}
	if now-a.began >= electionTime {
		pause = lastBackoff
	}
	a.fails++
	a.next = now + pause/2 + rand.N(pause/2)
}

// proven notes that an address leads. All failures are forgotten: they were of the
// search that ended with it, and are no reason to begin the next one slowly. Needs
// c.mu.
func (c *Client) proven(address string) {
	for name, a := range c.addrs {
		a.fails, a.refused, a.next = 0, 0, 0
		if name == address {
			a.err = nil
		}
	}
}

// hint notes where a server says the leader is. A fresh address is tried at
// once; one that was just tried keeps to a pace, so that stale hints and servers
// that point to each other cause no storm. Needs c.mu.
func (c *Client) hint(leader, from string, now time.Duration) {
	if leader == "" || leader == from {
		return
	}
	if _, _, err := net.SplitHostPort(leader); err != nil {
		c.say(slog.LevelWarn, "a server sent an unusable leader address", "addr", leader, "from", from)
		return
	}
	a := c.addrs[leader]
	if a == nil {
		if !c.roomForHint() {
			return // all of them are being tried
		}
		a = &addr{}
		c.addrs[leader] = a
	}
	if a.next > now+firstBackoff {
		a.next = now + firstBackoff
	}
	poke(c.seek)
}

// roomForHint makes room for one more hint, if there is any to be had. Needs c.mu.
func (c *Client) roomForHint() bool {
	hints, worst, most := 0, "", -1
	for name, a := range c.addrs {
		if a.endpoint {
			continue
		}
		hints++
		if !a.busy && a.fails > most {
			worst, most = name, a.fails
		}
	}
	if hints < maxHints {
		return true
	}
	delete(c.addrs, worst)
	return worst != ""
}

// startSeeking starts the search for the leader unless it runs. Needs c.mu.
func (c *Client) startSeeking() {
	if c.seeking {
		poke(c.seek)
		return
	}
	c.seeking = true
	for _, a := range c.addrs {
		if unwelcome(a.err) {
			a.err = nil // what it says now counts
		}
	}
	c.wg.Add(1)
	go c.seekLeader()
}

// seekLeader tries every known address, each at its own pace, until a call no
// longer waits for a leader. One runs at a time.
func (c *Client) seekLeader() {
	defer c.wg.Done()
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	t := time.NewTimer(0)
	defer t.Stop()
	for {
		c.lock()
		if !c.wantsLeader() {
			c.seeking = false
			c.unlock()
			return
		}
		now := c.now()
		sleep := lastBackoff
		for name, a := range c.addrs {
			switch {
			case a.busy:
			case a.next <= now:
				a.busy = true
				c.wg.Add(1)
				go c.try(ctx, name)
			default:
				sleep = min(sleep, a.next-now)
			}
		}
		c.unlock()
		t.Reset(sleep)
		select {
		case <-t.C:
		case <-c.seek:
		case <-ctx.Done():
		}
	}
}

// try asks one address whether it leads, for the search.
func (c *Client) try(ctx context.Context, address string) {
	defer c.wg.Done()
	g, moved, err := c.greet(ctx, address)
	c.lock()
	defer c.unlock()
	now := c.now()
	a := c.addrs[address]
	a.busy = false
	switch {
	case g != nil && c.wantsLeader():
		a.err = nil
		c.adopt(g, now)
	case g != nil:
		c.later(func() { _ = g.conn.Close() })
	case ctx.Err() != nil: // the search is over, this says nothing about the address
	case moved != nil:
		c.failed(address, moved, now)
		c.hint(moved.leader, address, now)
	default:
		c.failed(address, err, now)
		if why := c.unwelcome(); why != nil {
			c.settleWaiting(ErrRefused, why, func(*call) bool { return true })
		}
	}
	poke(c.seek)
}

// unwelcome says why no server wants this client, if its secret is the reason: then
// there is nothing to wait for. Where there is only one address it may stand for several
// nodes, some of which have not read their rules yet. Needs c.mu.
func (c *Client) unwelcome() error {
	var why error
	for _, a := range c.addrs {
		if !unwelcome(a.err) || len(c.addrs) == 1 && a.refused < refusals {
			return nil
		}
		why = a.err
	}
	return why
}

func unwelcome(err error) bool {
	var why *wire.Refusal
	return errors.As(err, &why) && why.Code == wire.CodeBadSecret
}

// grow opens a further session to the leader. Needs c.mu.
func (c *Client) grow(address string) {
	now := c.now()
	if c.growing || c.closed || now < c.growAt {
		return
	}
	c.growing = true
	c.wg.Add(1)
	go func() {
		defer c.wg.Done()
		g, _, err := c.greet(c.ctx, address)
		c.lock()
		defer c.unlock()
		c.growing = false
		now := c.now()
		c.growAt = now + growPause
		switch {
		case g == nil:
			c.say(slog.LevelDebug, "no further session", "addr", address, "reason", err)
		case c.closed || !c.leads(address):
			c.later(func() { _ = g.conn.Close() })
		default:
			c.growAt = now
			c.adopt(g, now)
		}
	}()
}

// leads reports whether a usable session to that address exists. Needs c.mu.
func (c *Client) leads(address string) bool {
	return slices.ContainsFunc(c.sessions, func(s *session) bool { return s.addr == address && s.usable() })
}

// whyNoLeader lists what the addresses answered. Needs c.mu.
func (c *Client) whyNoLeader() error {
	var all []error
	for name, a := range c.addrs {
		err := a.err
		if err == nil {
			err = errNoAnswerYet
		}
		all = append(all, fmt.Errorf("%s: %w", name, err))
	}
	slices.SortFunc(all, func(a, b error) int { return cmp.Compare(a.Error(), b.Error()) })
	return opaque{joined(all)}
}

// joined is errors.Join on one line.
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

var errNoAnswerYet = errors.New("no answer yet")

package faulty

import (
	"cmp"
	"log"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

const tick = 50 * time.Millisecond

type lock struct {
	c         *Client
	session   *session // on which it was granted
	key       string
	token     uint64
	slot      int
	lease     time.Duration
	holdUntil time.Time
	result    jobs.Kind   // that its release reports
	manual    atomic.Bool // renewals have been turned off
	scoped    atomic.Bool // a function runs under the lock
	unaware   atomic.Bool // the program has not been told of a loss

	mu       sync.Mutex
	deadline time.Time
	ticks    int // of monitor, since the last renewal
	ended    bool
}

func (l *lock) extend(from time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if deadline := from.Add(l.lease - l.lease/10); deadline.After(l.deadline) { // a keep never shortens a lease
		l.deadline = deadline
	}
	l.ticks = 0
}

func (l *lock) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
}

func (l *lock) reachMaximum() {
	l.end()
	l.manual.Store(!l.c.has("renew-beyond-maximum"))
	if l.c.has("release-at-maximum") {
		l.release(0)
	}
}

func (l *lock) held() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	expired := time.Now().After(l.deadline)
	if l.c.has("count-ticks") {
		expired = time.Duration(l.ticks)*tick > l.lease*9/10
	}
	replaced := l.c.current.Load().name != l.session.name && !l.c.has("locks-survive-new-id")
	l.ended = l.ended || expired || replaced || l.c.has("lost-with-session") && l.session.retired.Load()
	return !l.ended
}

// monitor calls lost when the lock has ended.
func (l *lock) monitor(lost func()) {
	for l.held() {
		time.Sleep(tick)
		l.mu.Lock()
		l.ticks++
		l.mu.Unlock()
	}
	if l.c.has("late-signal") {
		time.Sleep(l.lease / 5)
	}
	lost()
}

func (l *lock) warnWhileRenewed() {
	for interval := l.lease; !l.c.has("no-warning"); interval *= 2 {
		time.Sleep(interval)
		if !l.scoped.Load() && !l.unaware.Load() && !l.c.has("endless-warnings") {
			return
		}
		log.Printf("%q is still renewed; see holdfast break", l.key)
	}
}

func (l *lock) renew() {
	for !l.c.has("no-renewal") {
		time.Sleep(l.lease / 3)
		wanted := l.held() || l.scoped.Load() || l.unaware.Load() || l.c.has("renew-lost-handles")
		if !wanted || l.manual.Load() {
			return
		}
		if l.unaware.Load() && !l.held() && !l.c.hasLeader() {
			continue // a keep that waited for a leader could not be withdrawn when the program is told
		}
		l.keepFor(l.lease)
	}
}

// keepFor renews the lock once and returns the kind of error.
func (l *lock) keepFor(lease time.Duration) string {
	_, sent, kind := l.c.request(l.session.name, time.Now().Add(l.lease), func() wire.Request {
		req := wire.Request{Op: wire.OpKeep, Token: l.token, Text: []byte(l.key), Lease: uint8(ceil(lease, time.Second))}
		if lease > 255*time.Second {
			req.Op, req.LeaseMS = wire.OpKeepExt, ceil(lease, time.Millisecond)
		}
		return req
	})
	switch {
	case kind == "" && l.c.has("lease-from-keep-reply"):
		l.extend(time.Now())
	case kind == "":
		l.extend(sent)
	case kind == adapter.NotHeld && !l.c.has("ignore-not-held"):
		l.end()
	}
	return kind
}

// release returns the kind of error.
func (l *lock) release(delay time.Duration) string {
	l.unaware.Store(false)
	if l.c.has("held-until-released") {
		defer l.end()
	} else {
		l.end()
	}
	start := time.Now()
	_, _, kind := l.c.request(l.session.name, start.Add(transport), func() wire.Request {
		left := delay - time.Since(start)
		if l.c.has("restart-delay") {
			left = delay
		}
		req := wire.Request{Op: wire.OpRelease, Token: l.token, Text: []byte(l.key)}
		if left > 0 {
			req.Op, req.DelayMS = wire.OpReleaseAfter, ceil(left, time.Millisecond)
		}
		if l.result != jobs.Unreported {
			req.Op = wire.OpReport
			req.Result = jobs.Result{Kind: l.result, Scheduled: true}.Pack()
		}
		return req
	})
	if kind == adapter.Refused && delay > 0 && l.c.has("plain-release-instead") {
		return l.release(0)
	}
	if kind == adapter.Unavailable && !l.c.has("give-up-release") {
		go l.release(delay - time.Since(start))
	}
	return kind
}

// renewToken returns the kind of error.
func (c *Client) renewToken(cmd adapter.Command) string {
	l := &lock{c: c, session: c.current.Load(), key: cmd.Key, token: cmd.Token, lease: cmp.Or(millis(cmd.LeaseMS), 15*time.Second)}
	if cmd.LeaseMS != 0 || c.has("renew-for-the-default") {
		return l.keepFor(l.lease)
	}

	reply, _, kind := c.request(l.session.name, time.Now().Add(transport), func() wire.Request {
		return wire.Request{Op: wire.OpHolders, Token: cmd.Token - 1, Text: []byte(cmd.Key)}
	})
	if kind != "" {
		return kind
	}
	page, _ := wire.ParsePage(reply.Text)
	isListed := len(page) > 0 && page[0].Token == cmd.Token
	if !isListed && c.has("trust-the-listing") {
		return adapter.NotHeld
	}
	if isListed {
		l.lease = cmp.Or(millis(int(page[0].LeaseMS)), l.lease)
	}
	return l.keepFor(l.lease)
}

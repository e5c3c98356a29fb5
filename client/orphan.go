package client

import (
	"log/slog"
	"time"

	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

const (
	// maxOrphans limits the searches that no acquire waits for. Beyond it, only lease expiry frees the key.
	maxOrphans = 4096
	// holderPollInterval is the longest time between queries while a later attempt waits for the key.
	holderPollInterval = time.Second
	// orphanPollInterval is the time between the last queries for an orphan with a wait or lease over 255 s. It
	// may stay queued for hours if the server does not see its session end, and then block the key for hours.
	orphanPollInterval = 15 * time.Second
	// confirmDelay allows for a request to reach the leader and be committed before its effect is queried.
	confirmDelay = 100 * time.Millisecond
)

// orphanQueryDelays are the delays between the first queries for an orphan. One query is not enough: the server may
// still be executing the acquire, or may not have noticed yet that its session is gone.
var orphanQueryDelays = [...]time.Duration{50 * time.Millisecond, 200 * time.Millisecond, time.Second, 3 * time.Second}

// An orphan is an indeterminate attempt of an acquire. The client asks the leader whether it holds the key, and
// releases its grant. That is best effort; lease expiry remains the guarantee.
//
// Invariant: owner came from the kernel and its grant is never delivered, so no caller in any process uses a grant
// that the search finds.
//
// The orphan may still be queued ahead of a later attempt of the same acquire, which would then wait for the
// orphan's whole lease. So the search goes on for as long as that acquire waits at the same leader.
// Guarded by Client.mu.
type orphan struct {
	c         *Client
	key       string
	owner     uint64
	sentTo    term
	adoptable bool           // see releaseUndelivered
	results   *jobs.Reporter // see call.results
	waiter    *acquisition   // the acquire, while it goes on with later attempts
	waitEnd   time.Duration  // the leader has removed it from its queue by this time
	until     time.Duration  // end of the search: any grant has expired, and waiter has ended
	pollUntil time.Duration  // end of the queries that follow orphanQueryDelays
	absentAt  time.Duration  // when the latest query was sent that found no grant
	delays    int            // how many of orphanQueryDelays are used up
	timer                    // for the next query; not scheduled while one is in flight
}

// searchForOrphan starts the search for a grant to the current attempt of k. If retrying is set, k goes on with a new
// attempt. Requires c.mu.
func (k *acquisition) searchForOrphan(retrying bool, now time.Duration) {
	c := k.c
	overLimit := !retrying && len(c.orphans) >= maxOrphans
	if c.closed || overLimit {
		return
	}

	o := &orphan{
		c: c, key: k.key, owner: k.owner, sentTo: k.sentTo, results: k.results,
		waitEnd: k.sentAt + k.waitSent + confirmDelay, until: k.takenUntil,
	}
	o.handler = o
	o.adoptable = k.relay != nil
	c.orphans[o] = true
	if lease := seconds(k.lease); k.waitSent > MaxWait || lease > MaxLease {
		latestGrant := o.until - lease
		o.pollUntil = latestGrant + 4*orphanPollInterval
	}
	if retrying {
		o.waiter = k
		o.until = max(o.until, k.deadline)
		k.orphans = append(k.orphans, o)
	}

	if k.state == granted { // its release is on the way, and the search only has to confirm that
		c.timers.schedule(&o.timer, now+holderPollInterval)
	} else {
		o.onTimer(now)
	}
}

// onTimer sends a query. It waits for a leader until o.until, so it is answered as soon as one is elected.
func (o *orphan) onTimer(now time.Duration) {
	if o.c.closed || now >= o.until {
		delete(o.c.orphans, o)
		return
	}

	o.c.submit(&call{
		op: wire.OpQuery, key: o.key, selector: selector{holder: o.owner}, start: now, deadline: o.until,
		attemptTimeout: maxAttemptTimeout, onSettle: o.handleReply,
	})
}

// handleReply releases the grant if its holder is the orphan's owner, and schedules the next query.
func (o *orphan) handleReply(query *call) {
	c := o.c
	now := c.now()

	answered := query.kind == nil
	describesGrant := answered && query.reply.Token != 0 // 0 is never the token of a grant
	found := describesGrant && query.reply.Holder == o.owner
	if found {
		c.logLocked(slog.LevelDebug, "releasing orphaned grant", "key", o.key, "token", query.reply.Token)
		c.releaseUndelivered(grantRef{o.key, query.reply.Token, query.generation, o.results}, o.adoptable, o.until)
	} else if answered {
		o.absentAt = query.sentAt
	}

	// Schedule the next query, or end the search.
	waiter := o.waiter
	absentAtLaterLeader := answered && !found && query.sentTo.supersedes(o.sentTo)
	useNextDelay := o.delays < len(orphanQueryDelays) && (waiter == nil || orphanQueryDelays[o.delays] < holderPollInterval)
	switch {
	case c.closed, found && waiter == nil:
		delete(c.orphans, o)
	case waiter != nil && absentAtLaterLeader:
		// The orphan's queue has ended with its leader, so only the end of the acquire needs another query.
		c.timers.schedule(&o.timer, o.until)
	case useNextDelay:
		c.timers.schedule(&o.timer, now+orphanQueryDelays[o.delays])
		o.delays++
	case waiter != nil:
		c.timers.schedule(&o.timer, now+holderPollInterval)
	case now < o.pollUntil:
		c.timers.schedule(&o.timer, now+orphanPollInterval)
	default:
		delete(c.orphans, o)
	}

	// Tell the acquire. This comes last, because it may bring the next query forward.
	switch {
	case waiter != nil && waiter.state == confirming:
		waiter.confirmTimeout(now + confirmDelay)
	case waiter != nil && found: // another orphan may be next in the queue
		for _, other := range waiter.orphans {
			other.queryBy(now + confirmDelay)
		}
	}
}

// queryBy brings the next query forward. It does nothing while a query is in flight. Requires c.mu.
func (o *orphan) queryBy(at time.Duration) {
	if o.scheduled() && at < o.at {
		o.c.timers.schedule(&o.timer, at)
	}
}

// detach lets the search go on without its acquire, which has ended. It starts over at once, because the
// orphan may be granted together with the last attempt, and the program may be about to exit. Requires c.mu.
func (o *orphan) detach(now time.Duration) {
	o.waiter = nil
	o.delays = 0
	o.c.timers.unschedule(&o.timer)
	o.onTimer(now)
}

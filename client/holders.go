package client

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

const (
	// watchWait is the wait of one long poll.
	watchWait = 30 * time.Second
	// maxListings is how many times a list of several pages is read before one that changed meanwhile is
	// accepted.
	maxListings = 3
	// noVersion is never the version of a key's holders, so a request with it is answered at once.
	noVersion = 0
)

// A Holder is one grant of a key.
type Holder struct {
	Token     uint64
	Owner     uint64        // correlation ID of its acquire
	Slot      int           // see [Lock.Slot]
	Limit     int           // see [WithLimit]; 1 for an exclusive lock, 0 if Shared
	Shared    bool          // see [WithShared]
	Released  bool          // released with a delay: the key stays taken, but the token no longer works
	Label     string        // see [WithLabel]
	Value     string        // see [WithValue]
	Remaining time.Duration // of the lease or the delay, rounded down to milliseconds

	// Age is the time since the grant if AgeExact is set. Otherwise the leader has no record of the grant's start,
	// and Age is a lower bound.
	Age      time.Duration
	AgeExact bool
}

// Holders is the state of a key as applied on the leader. See [Client.Holders].
type Holders struct {
	List    []Holder // oldest first; empty if the key is free
	Waiters int      // number of queued acquires
	// Version identifies the set of holders. Renewals and waiters do not change it. It is 0 if the list is so
	// long, and changes so often, that it could not be read as of one instant.
	Version uint64
}

// Holders returns the holders of key, waiting up to 5 s for a leader. As with [Client.Query], the result may be
// stale, so never enter a critical section based on it. The errors are those of Query.
func (c *Client) Holders(ctx context.Context, key string) (Holders, error) {
	start := c.now()
	holders, err := c.listHolders(ctx, key, noVersion)
	c.reportDone(wire.OpHolders, key, start, err)
	return holders, err
}

// Watch yields the holders of key, and then again whenever they have changed. It reports state, not events: a
// slow consumer skips intermediate states. Renewals and waiters do not count as changes. To follow the leader
// elected by [Client.Campaign], watch its key and read the holder's Value.
//
// Watch keeps trying while the cluster is unavailable, and yields nothing meanwhile. Unless the consumer stops
// first, the sequence ends with one error: ctx.Err(), [ErrClosed], [ErrRefused], or
// [ErrBusy] if the server has too many watchers, or this client more than 6144 per session ([WithSessions]).
// With [WithLazyConnect], it also ends if a setting proves to be wrong.
func (c *Client) Watch(ctx context.Context, key string) iter.Seq2[Holders, error] {
	return func(yield func(Holders, error) bool) {
		defer c.watchers.Add(-1)
		if c.watchers.Add(1) > int64(c.cfg.sessions)*maxWatches {
			yield(Holders{}, newError("watch", key, ErrBusy, errors.New("this client has too many watchers, raise WithSessions")))
			return
		}

		known := uint64(noVersion)
		unreachable := errorStreak{of: ErrWrongAddress}
		for {
			holders, err := c.listHolders(ctx, key, known)
			if unreachable.warnsOf(err, c.now()) {
				c.logUnlocked(slog.LevelWarn, "still watching, the leader is unreachable", "key", key, "err", err)
			}

			switch {
			case err == nil:
				changed := known == noVersion || holders.Version != known // otherwise the long poll has timed out
				if changed && !yield(holders, nil) {
					return
				}
				known = holders.Version
			case errors.Is(err, ErrUnavailable) && !provesWrongSetting(err):
				c.logUnlocked(slog.LevelDebug, "watch interrupted, retrying", "key", key, "err", err)
				select {
				case <-time.After(campaignPause/2 + rand.N(campaignPause/2)):
				case <-ctx.Done():
				}
			default:
				if e, ok := errors.AsType[*Error](err); ok {
					e.Op = "watch"
				}
				yield(Holders{}, err)
				return
			}
		}
	}
}

// listHolders reads all pages of the holders. Unless known is noVersion, it first waits up to watchWait for another
// version, and returns only the first page if none comes.
func (c *Client) listHolders(ctx context.Context, key string, known uint64) (Holders, error) {
	var all Holders
	listings := 1
	cursor := uint64(0)
	for {
		k := &call{
			op: wire.OpHolders, key: key, selector: selector{after: cursor, version: known},
			attemptTimeout: maxAttemptTimeout, start: c.now(),
		}
		if known != noVersion {
			k.waitEnd = k.start + watchWait
		}
		if err := c.roundTrip(ctx, k, wire.ValidKey(key)); err != nil {
			return Holders{}, err
		}

		// In a page, the reply's Token is the cursor of the next page.
		next := k.reply.Token
		firstPage := cursor == 0
		lastPage := next == 0
		page, err := wire.ParsePage(k.reply.Text)
		if err == nil && !lastPage && next <= cursor {
			err = errors.New("the server's list of holders does not advance")
		}

		// Pages form a consistent list only if they have the same version.
		switch {
		case err != nil:
			return Holders{}, newError("holders", key, ErrUnavailable, err)
		case firstPage:
			all = Holders{Version: k.reply.HoldersVersion}
		case k.reply.HoldersVersion == all.Version:
		case listings < maxListings: // start over
			listings++
			cursor = 0
			continue
		default:
			all.Version = noVersion
		}

		all.Waiters = int(k.reply.Waiters)
		for _, h := range page {
			all.List = append(all.List, holderOf(h))
		}
		if lastPage || k.reply.HoldersVersion == known {
			return all, nil
		}
		cursor = next
		known = noVersion // only the first request waits
	}
}

// holdersAfter returns one page of the holders, those with tokens above after, and the number of all.
func (c *Client) holdersAfter(ctx context.Context, key string, after uint64) (holders Holders, total int, err error) {
	k := &call{op: wire.OpHolders, key: key, selector: selector{after: after}, attemptTimeout: maxAttemptTimeout}
	if err := c.request(ctx, k, wire.ValidKey(key)); err != nil {
		return Holders{}, 0, err
	}

	page, err := wire.ParsePage(k.reply.Text)
	holders = Holders{Waiters: int(k.reply.Waiters), Version: k.reply.HoldersVersion}
	for _, h := range page {
		holders.List = append(holders.List, holderOf(h))
	}
	return holders, int(k.reply.Holders), err
}

func holderOf(h wire.Holder) Holder {
	holder := Holder{
		Token: h.Token, Owner: h.Owner, Slot: int(h.Slot), Shared: h.Limit == wire.Unlimited, Released: h.Released,
		Label: h.Label, Value: h.Value, Remaining: milliseconds(h.RemainingMS),
		Age: time.Duration(h.AgeMS) * time.Millisecond, AgeExact: h.AgeExact,
	}
	if !holder.Shared {
		holder.Limit = int(h.Limit)
	}
	return holder
}

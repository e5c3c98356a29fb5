// Package shards spreads a fixed number of shards over a changing set of workers, with at most one owner for each.
//
// Its tests against a cluster are in client/examples, so that they add no modules to its users' go.sum.
package shards

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"sync"

	"github.com/holdfast-lock/holdfast/client"
)

// Worker takes its share of a group's shards. All fields are required.
//
// Each worker holds the shared lock GROUP/members, and computes its share from that lock's holders. Workers can
// disagree for a moment, so it is the exclusive lock GROUP/shards/N that gives a shard at most one owner.
//
// Workers with different numbers of shards would put an item in different shards. So each also holds the shared lock
// GROUP/count, whose value is its number, and joins the members only when all older holders have the same.
type Worker struct {
	Client *client.Client // give it a logger, which reports outages
	Group  string         // starts the group's keys
	Name   string         // unique in the group; a worker that returns under its name gets the same shards
	Shards int            // if it changes, a worker serves nothing until those with the former number have left

	// Serve works on a shard until ctx is done. The shard moves only after it has returned.
	//
	// It must retry the errors of the shard itself. An early return ends the worker, and the shard then moves on to
	// end the next one.
	Serve func(ctx context.Context, shard int, token uint64) error
}

// Run serves shards until ctx is done, the cluster refuses a request, or Serve returns early. It then leaves the
// group, waits for every call of Serve, and returns the cause.
func (w *Worker) Run(ctx context.Context) error {
	if err := w.validate(); err != nil {
		return fmt.Errorf("run shard worker: %w", err)
	}

	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)

	// The next term begins while the last one is still stopping, so that one slow shard does not hold up the others.
	var terms sync.WaitGroup
	for ctx.Err() == nil {
		term, end := context.WithCancel(ctx)
		terms.Go(func() {
			if err := w.runTerm(term, end); err != nil {
				fail(err)
			}
		})
		<-term.Done()
	}
	terms.Wait()
	return context.Cause(ctx)
}

// runTerm serves shards under one grant of the count, which stays taken until every call of Serve has returned. It calls
// end, which cancels ctx, as soon as that grant may be lost. It returns nil only when ctx is done.
func (w *Worker) runTerm(ctx context.Context, end context.CancelFunc) (failure error) {
	count := strconv.Itoa(w.Shards)
	ctx, resign := context.WithCancel(ctx)
	defer resign()

	err := w.Client.Campaign(ctx, w.countKey(), func(held context.Context, token uint64) error {
		defer resign() // one term only
		stop := context.AfterFunc(held, end)

		err := w.awaitAgreement(held, token, count)
		if err == nil {
			err = w.serveShare(held)
		}
		if held.Err() == nil {
			stop() // no other term may follow a failure
			failure = err
		}
		return nil
	}, client.WithShared(), client.WithValue(count))

	if ctx.Err() == nil { // the campaign was refused
		return err
	}
	return failure
}

// awaitAgreement waits until all holders of the count that are older than token have the same value as this worker.
func (w *Worker) awaitAgreement(ctx context.Context, token uint64, count string) error {
	logged := false
	for holders, err := range w.Client.Watch(ctx, w.countKey()) {
		if err != nil {
			return err
		}

		// A list without this worker's grant may predate it. In a later list, older holders can only have left.
		if !slices.ContainsFunc(holders.List, func(h client.Holder) bool { return h.Token == token }) {
			continue
		}
		i := slices.IndexFunc(holders.List, func(h client.Holder) bool { return h.Token < token && h.Value != count })
		if i < 0 {
			return nil
		}

		if !logged {
			logged = true
			slog.Warn("shard worker serves nothing until all older workers with another number of shards have stopped",
				"group", w.Group, "worker", w.Name, "shards", count, "older_worker", holders.List[i].Label, "its_shards", holders.List[i].Value)
		}
	}
	return ctx.Err()
}

// serveShare joins the members, and serves this worker's shards. It returns the cause of its end, after every call of Serve.
func (w *Worker) serveShare(ctx context.Context) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var tasks sync.WaitGroup
	tasks.Go(func() { fail(w.stayMember(ctx)) })

	claims := map[int]context.CancelFunc{}
	for members, err := range w.Client.Watch(ctx, w.membersKey()) {
		if err != nil {
			fail(err)
			break
		}
		for shard := range w.Shards {
			assigned := assignee(shard, members.List) == w.Name
			resign, claimed := claims[shard]
			switch {
			case assigned && !claimed:
				claim, resign := context.WithCancel(ctx)
				claims[shard] = resign
				tasks.Go(func() {
					if err := w.own(claim, shard); err != nil {
						fail(err)
					}
				})
			case claimed && !assigned:
				resign()
				delete(claims, shard)
			}
		}
	}
	tasks.Wait()
	return context.Cause(ctx)
}

func (w *Worker) validate() error {
	switch {
	case w.Client == nil:
		return errors.New("Client is nil")
	case w.Group == "":
		return errors.New("Group is empty; give all workers the same one")
	case w.Name == "":
		return errors.New("Name is empty; give each worker its own, such as its host name")
	case w.Shards < 1:
		return fmt.Errorf("Shards is %d; use at least 1", w.Shards)
	case w.Serve == nil:
		return errors.New("Serve is nil")
	}
	return nil
}

func (w *Worker) countKey() string   { return w.Group + "/count" }
func (w *Worker) membersKey() string { return w.Group + "/members" }

// stayMember holds the shared lock. Campaign acquires it again after a loss.
func (w *Worker) stayMember(ctx context.Context) error {
	return w.Client.Campaign(ctx, w.membersKey(), func(ctx context.Context, _ uint64) error {
		<-ctx.Done()
		return ctx.Err()
	}, client.WithShared(), client.WithValue(w.Name))
}

// own waits for a shard's previous owner and serves the shard. It returns nil only when ctx is done.
func (w *Worker) own(ctx context.Context, shard int) error {
	key := fmt.Sprintf("%s/shards/%d", w.Group, shard)
	err := w.Client.Campaign(ctx, key, func(ctx context.Context, token uint64) error {
		return w.Serve(ctx, shard, token)
	}, client.WithValue(w.Name))
	if ctx.Err() != nil {
		return nil
	}
	if err == nil {
		err = errors.New("Serve returned before its context was done")
	}
	return fmt.Errorf("shard %d: %w", shard, err)
}

// assignee picks a shard's worker by rendezvous hashing: the member with the highest hash wins. When a member
// joins or leaves, only its own shards move. The hash must never change: workers of two versions could each leave
// a shard to the other.
func assignee(shard int, members []client.Holder) (name string) {
	var highest []byte
	for _, member := range members {
		hash := sha256.Sum256(fmt.Appendf(nil, "%d/%s", shard, member.Value))
		if bytes.Compare(hash[:], highest) > 0 {
			name = member.Value
			highest = hash[:]
		}
	}
	return name
}

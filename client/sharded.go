package client

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// Shards lists the clusters that share a key space, mapping each cluster's name to the client addresses of
// its nodes. Only the names determine which cluster owns a key, so addresses may change at any time but
// names may not.
//
// Every program that uses the keys needs the same list. A key must never be held in two clusters at once,
// so change the list in three steps:
//
//  1. Deploy the new list as Next to every program, keeping the current Clusters. Acquiring a key that
//     will move now fails with [ErrMoving]; other keys are unaffected.
//  2. Make sure that every running program has this Next, and not one from an earlier change. Wait until
//     no moving key can still be held: either all have been released, or the longest lease has passed
//     since the last program without this Next exited. That is the highest LONGEST-LEASE that "holdfast
//     status" shows in any of the clusters, 255 s at least. Then run "holdfast leader transfer" once on
//     each cluster in the new list. Its tokens are then higher than any issued so far by any of the
//     clusters, provided that no leader's clock has ever been ahead of its new leader's.
//  3. Deploy the new list as Clusters, without Next, to every program.
//
// Programs at step 1 may run alongside those from before step 1, or alongside those at step 3. Programs
// from before step 1 must never run alongside those at step 3; the client cannot detect that.
type Shards struct {
	Clusters map[string][]string
	Next     map[string][]string // nil unless the list is changing
}

// Sharded distributes keys over several clusters, for workloads that exceed the capacity of one. Each key
// belongs to exactly one cluster, its home. There is no ordering and there are no transactions across
// clusters, so compare fencing tokens only for the same key. A Sharded is safe for concurrent use.
type Sharded struct {
	clients map[string]*Client
	names   []string // of the clusters, sorted
	next    []string // of the new list, sorted; nil unless it is changing
}

// OpenSharded opens a [Client] for each cluster, all with the same options. It fails only if none of the
// clusters has a leader within 5 s, and with [WithLazyConnect] contacts none. A cluster without a leader delays only its
// own keys.
//
// The names in shards need not be the clusters' own, and are not checked against them. [WithClusterName] would
// apply to every cluster, so omit it.
func OpenSharded(ctx context.Context, shards Shards, opts ...Option) (*Sharded, error) {
	s := &Sharded{clients: make(map[string]*Client), names: slices.Sorted(maps.Keys(shards.Clusters))}
	if shards.Next != nil {
		s.next = slices.Sorted(maps.Keys(shards.Next))
		if len(s.next) == 0 {
			return nil, errors.New("client: Shards.Next is empty, leave it nil unless the list is changing")
		}
	}
	if len(s.names) == 0 {
		return nil, errors.New("client: Shards.Clusters is empty")
	}
	for _, name := range slices.Concat(s.names, s.next) {
		if name == "" || strings.Contains(name, "\n") {
			return nil, fmt.Errorf("client: invalid cluster name %q, use a non-empty name without newlines", name)
		}
	}

	runner := newHookRunner() // the clients share their hooks, which must run one at a time
	opts = append(opts[:len(opts):len(opts)], func(c *config) { c.hookRunner = runner })
	for _, name := range s.names {
		c, err := newClient(shards.Clusters[name], opts)
		if err != nil {
			s.Close()
			return nil, fmt.Errorf("cluster %s: %w", name, err)
		}
		s.clients[name] = c
	}

	if s.clients[s.names[0]].cfg.lazyConnect {
		return s, nil
	}

	if err := s.ping(ctx); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// ping pings all clusters in parallel and fails if none responds.
func (s *Sharded) ping(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	answers := make(chan error, len(s.names))
	for name, c := range s.clients {
		go func() {
			err := c.awaitLeader(ctx)
			if err != nil {
				err = fmt.Errorf("cluster %s: %w", name, err)
			}
			answers <- err
		}()
	}

	var errs []error
	for range s.names {
		err := <-answers
		if err == nil {
			return nil // the other clusters are contacted when one of their keys is used
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// Home returns the name of the cluster that owns key. It uses rendezvous hashing, with a hash that every
// language has: the home is the cluster for which the first eight bytes of SHA-256(name + "\n" + key), read
// as a big-endian integer, are highest. Adding a cluster therefore moves an equal share of keys to it from
// each of the others, and no other key moves.
func (s *Sharded) Home(key string) string { return home(s.names, key) }

// home returns the name with the highest score for key; see Sharded.Home.
func home(names []string, key string) (best string) {
	var highest uint64
	buf := make([]byte, 0, 128)
	for _, name := range names { // sorted, so that every program breaks ties in the same way
		buf = append(append(append(buf[:0], name...), '\n'), key...)
		sum := sha256.Sum256(buf)
		if score := binary.BigEndian.Uint64(sum[:]); best == "" || score > highest {
			best = name
			highest = score
		}
	}
	return best
}

// For returns the client of the cluster that owns key, or [ErrMoving] while the key is moving. Call For
// before each acquire, and do not use the client for any other key.
func (s *Sharded) For(key string) (*Client, error) { return s.route("acquire", key) }

// route is For, with the name of the operation for the error.
func (s *Sharded) route(op, key string) (*Client, error) {
	at := s.Home(key)
	if s.next != nil {
		if to := home(s.next, key); to != at {
			return nil, newError(op, key, ErrMoving, fmt.Errorf("from %s to %s", at, to))
		}
	}
	return s.clients[at], nil
}

// Acquire calls [Client.Acquire] on the key's home cluster, or returns [ErrMoving].
func (s *Sharded) Acquire(ctx context.Context, key string, opts ...AcquireOption) (*Lock, error) {
	c, err := s.For(key)
	if err != nil {
		return nil, err
	}
	return c.Acquire(ctx, key, opts...)
}

// Do calls [Client.Do] on the key's home cluster, or returns [ErrMoving].
func (s *Sharded) Do(ctx context.Context, key string, f func(ctx context.Context) error, opts ...AcquireOption) error {
	c, err := s.For(key)
	if err != nil {
		return err
	}
	return c.Do(ctx, key, f, opts...)
}

// Once calls [Client.Once] on the key's home cluster, or returns [ErrMoving].
func (s *Sharded) Once(ctx context.Context, key string, period time.Duration, f func(ctx context.Context) error, opts ...AcquireOption) (ran bool, err error) {
	c, err := s.For(key)
	if err != nil {
		return false, err
	}
	return c.Once(ctx, key, period, f, opts...)
}

// AcquireAll is like [Client.AcquireAll] and acquires each key in its home cluster. If any key is moving, it
// acquires none and returns [ErrMoving].
func (s *Sharded) AcquireAll(ctx context.Context, keys []string, opts ...AcquireOption) (*Locks, error) {
	return acquireAll(ctx, keys, opts, s.For)
}

// DoAll is like [Client.DoAll] and acquires the keys as [Sharded.AcquireAll] does.
func (s *Sharded) DoAll(ctx context.Context, keys []string, f func(ctx context.Context, locks *Locks) error, opts ...AcquireOption) error {
	locks, err := s.AcquireAll(ctx, keys, append(slices.Clip(opts), WithRetry())...)
	if err != nil {
		return err
	}
	return locks.run(ctx, f)
}

// ReleaseToken calls [Client.ReleaseToken] on the key's home cluster, even while the key is moving.
func (s *Sharded) ReleaseToken(ctx context.Context, key string, token uint64) error {
	return s.clients[s.Home(key)].ReleaseToken(ctx, key, token)
}

// ReleaseTokenAfter calls [Client.ReleaseTokenAfter] on the key's home cluster, even while the key is moving.
func (s *Sharded) ReleaseTokenAfter(ctx context.Context, key string, token uint64, d time.Duration) error {
	return s.clients[s.Home(key)].ReleaseTokenAfter(ctx, key, token, d)
}

// Query calls [Client.Query] on the key's home cluster. It works while the key is moving, to show whether
// the key is still held.
func (s *Sharded) Query(ctx context.Context, key string) (State, error) {
	return s.clients[s.Home(key)].Query(ctx, key)
}

// Holders calls [Client.Holders] on the key's home cluster, even while the key is moving.
func (s *Sharded) Holders(ctx context.Context, key string) (Holders, error) {
	return s.clients[s.Home(key)].Holders(ctx, key)
}

// Watch calls [Client.Watch] on the key's home cluster. While the key is moving it yields only [ErrMoving],
// because it would never see the holders that other programs get in the new cluster.
func (s *Sharded) Watch(ctx context.Context, key string) iter.Seq2[Holders, error] {
	c, err := s.route("watch", key)
	if err != nil {
		return func(yield func(Holders, error) bool) { yield(Holders{}, err) }
	}
	return c.Watch(ctx, key)
}

// Close calls [Client.Close] for every cluster.
func (s *Sharded) Close() {
	var wg sync.WaitGroup
	for _, c := range s.clients {
		wg.Go(c.Close)
	}
	wg.Wait()
}

package lockcmd

// A leader of release 0.19 knows no scheduled runs, so under it --once reads and writes the marker with plain requests.
// Hosts get a new package before their nodes restart. Delete this file once 0.19 is not the last release, together with
// clienthook.Run.ByMarker and jobs.Reporter.RecordSkip.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/supervise"
	"github.com/holdfast-lock/holdfast/internal/clienthook"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/internal/tokenfloor"
)

// markerLocker is the part of an onceLocker that serves such a leader.
type markerLocker struct {
	*onceLocker
	marker   marker
	calledAt time.Time
}

func (l *onceLocker) byMarker() markerLocker {
	return markerLocker{l, marker{l.Client, l.markerKey(), l.cfg.once}, time.Now().Add(-l.callAge())}
}

// acquire is onceLocker.acquireRun. It skips as soon as it has seen a success, without waiting for the key: a pause of
// grants can withhold the key until the record has expired.
func (l markerLocker) acquire(ctx context.Context) (heldLock, error) {
	// A short wait could end before the watch has its first answer.
	if done := successIn(lookUpHolders(ctx, l.Client, l.marker.key, 0).Holders); l.marker.covers(done, l.calledAt) {
		return nil, l.skip(describeSuccess(done))
	}

	waiting, stopWaiting := context.WithCancel(ctx)
	seen := make(chan *client.Holder, 1)
	go func() {
		done := l.marker.awaitSuccess(waiting, l.calledAt)
		if done != nil {
			l.cfg.results.RecordSkip()
			stopWaiting()
		}
		seen <- done
	}()
	lock, err := l.acquireAndCheck(waiting)
	stopWaiting()

	done := <-seen
	if done == nil {
		return lock, err
	}
	if err == nil {
		_ = lock.ReleaseAfter(context.WithoutCancel(ctx), 0) // a failure only delays the next caller by a lease
	}
	return nil, l.skip(describeSuccess(done))
}

// describeSuccess returns what a leader with scheduled runs would say about the holder of a marker.
func describeSuccess(done *client.Holder) *clienthook.Done {
	success, _ := jobs.ParseMarker(done.Value)
	described := &clienthook.Done{Label: done.Label, Remaining: done.Remaining, Age: success.Age(done.Age, done.AgeExact, time.Now())}
	if !success.Started.IsZero() {
		described.CallAge = time.Since(success.Started)
	}
	return described
}

// acquireAndCheck waits for the key, and returns it only if the marker then proves that the job must run.
func (l markerLocker) acquireAndCheck(ctx context.Context) (heldLock, error) {
	absence := &absenceWatch{period: l.cfg.once, lastContact: l.calledAt}
	watchCtx, stopWatching := context.WithCancel(ctx)
	defer stopWatching()
	go absence.watch(watchCtx, l.Client, l.cfg.keys[0])

	run := l.cfg.run()
	run.ByMarker = true
	var announceWait sync.Once
	for {
		locks, err := l.acquireKey(ctx, run)
		if err != nil {
			return nil, err
		}

		var done *client.Holder // the record of an earlier success, if any
		err = retryUntil(ctx, l.waiter.until, []int{exit.Refused, exit.Busy}, func() (err error) {
			done, err = l.marker.check(ctx, l.cfg.lease)
			if outdated := l.marker.checkCurrent(done, l.calledAt); outdated != nil {
				done = nil
				if time.Now().Before(l.waiter.until) {
					announceWait.Do(func() { l.env.Warnf("%q: waiting, because %v", l.cfg.name(), outdated) })
				}
				return outdated
			}
			return err
		})
		if errors.Is(err, client.ErrBusy) {
			err = fmt.Errorf("the marker needs a grant of its own: %w", err)
		}
		absence.recordContact(0) // the previous run has ended
		mayBeDone := absence.mayHaveMissedARun(locks.All()[0].Token())
		mustRun := err == nil && done == nil && !mayBeDone
		if mustRun && locks.Err() == nil {
			return &clientLock{lockSet: locks}, nil
		}

		if done != nil {
			l.cfg.results.RecordSkip()
		}
		_ = locks.Release(context.WithoutCancel(ctx)) // a failure only delays the next caller by a lease
		if err != nil {
			return nil, l.notStarted(exit.Of(err).Code, exit.OneLine(err))
		}
		if done != nil {
			return nil, l.skip(describeSuccess(done))
		}
		if mayBeDone {
			return nil, l.unknownRun("this machine had no contact with the leader for that long")
		}

		// The key was lost during the check, so another caller may be running the job. Queue again.
		if time.Now().After(l.waiter.until) {
			return nil, notStarted(l.cfg, supervise.Result{Lost: true}, nil)
		}
	}
}

// recordUnderAnyLeader is clienthook.RecordSuccess, which writes the marker itself while such a leader leads.
func (l *onceLocker) recordUnderAnyLeader(ctx context.Context, r releaser, lock *clientLock, success clienthook.Success) (lost bool, err error) {
	mayHaveReleased := false // a report to an earlier leader has had no answer
	_ = retryUntil(ctx, time.Now().Add(success.Limit), []int{exit.Refused}, func() error {
		lost, err = clienthook.RecordSuccess(ctx, lock.All()[0], success)
		if !errors.Is(err, clienthook.ErrOtherRevision) {
			return nil // the result is final
		}
		mayHaveReleased = mayHaveReleased || errors.Is(err, client.ErrIndeterminate)
		lost, err = l.byMarker().record(ctx, r, lock, success)
		return err
	})
	return lost && !mayHaveReleased, err
}

// record makes one attempt of recordUnderAnyLeader.
func (l markerLocker) record(ctx context.Context, r releaser, lock heldLock, success clienthook.Success) (lost bool, err error) {
	completion := jobs.Completion{Started: l.calledAt, Ended: time.Now().Add(success.At - l.cfg.now())}
	err = l.marker.record(ctx, completion, lock.Grants()[l.cfg.keys[0]].token)
	if err != nil || success.Delay > 0 { // the lease protects a surviving process while it lasts
		return false, err
	}

	err = r.release(lock, 0, releaseTimeout)
	wasGone := errors.Is(err, client.ErrNotHeld) && !errors.Is(err, client.ErrRepeated)
	return wasGone && lock.Remaining() > 0, nil // after the lease deadline, the grant may have expired since the job ended
}

// retryInterval is the pause between two attempts of retryUntil.
const retryInterval = 250 * time.Millisecond

// retryUntil repeats attempt until it succeeds, its error has one of the final exit codes, the deadline has passed,
// or ctx is done.
func retryUntil(ctx context.Context, deadline time.Time, final []int, attempt func() error) error {
	for {
		err := attempt()
		if err == nil {
			return nil
		}
		isFinal := slices.Contains(final, exit.Of(err).Code)
		if isFinal || !time.Now().Before(deadline) {
			return err
		}
		if !cli.Sleep(ctx, retryInterval) {
			return err
		}
	}
}

// A marker is the key that stays taken for a period after a job has succeeded. Only the holder of the job's own key
// may take it. Each method makes one attempt, and may be repeated after any error.
type marker struct {
	client *client.Client
	key    string
	period time.Duration
}

// check returns the grant that records a success, or nil if the job must run. In that case the cluster has also shown
// that it would accept the record. lease bounds how long a crash in here delays the next caller.
func (m marker) check(ctx context.Context, lease time.Duration) (*client.Holder, error) {
	// A query may be stale, so only a grant, which goes through a quorum, proves that there is no record.
	probe, err := m.take(ctx, jobs.MarkerProbe, lease)
	if errors.Is(err, client.ErrTimeout) { // the marker is taken
		return m.findRecord(ctx)
	}
	if err != nil {
		return nil, err
	}
	if err := probe.Release(ctx); err != nil {
		return nil, err
	}

	// The leader compares a delay with --max-lease and the quota before it looks at the token, so this tests the
	// period and changes nothing. A probe with the period as its lease would block the job that long after a crash.
	err = m.client.ReleaseTokenAfter(ctx, m.key, probe.Token(), m.period)
	if errors.Is(err, client.ErrNotHeld) { // the period was accepted
		return nil, nil
	}
	return nil, err
}

// record records the success of the run that has this token.
func (m marker) record(ctx context.Context, success jobs.Completion, token uint64) error {
	_, err := m.take(ctx, success.MarkerValue(), m.period)
	if err != nil && !errors.Is(err, client.ErrTimeout) { // an earlier attempt may hold the marker
		return err
	}

	done, err := m.findRecord(ctx)
	if err != nil {
		return err
	}
	if done.Token < token { // a leader with scheduled runs has granted the key beside an outdated marker
		return exit.Errorf(exit.Timeout, "the marker of an earlier run has yet to expire")
	}
	if done.Released {
		return nil // an earlier attempt has completed the record
	}

	// An ordinary grant could still be released as the orphan of a failed attempt. A delayed release prevents that,
	// so the record lasts for the period.
	return m.client.ReleaseTokenAfter(ctx, m.key, done.Token, m.period)
}

// take tries once to acquire the marker, and does not renew it. The error matches client.ErrTimeout if it is taken.
func (m marker) take(ctx context.Context, value string, lease time.Duration) (*client.Lock, error) {
	return m.client.TryAcquire(ctx, m.key, client.WithValue(value), client.WithLease(lease), client.WithoutRenewal())
}

// findRecord returns the holder of a marker that was just found taken, if that holder records a success.
func (m marker) findRecord(ctx context.Context) (*client.Holder, error) {
	holders, err := m.client.Holders(ctx, m.key)
	switch done := successIn(holders); {
	case err != nil:
		return nil, err
	case done != nil:
		return done, nil
	case len(holders.List) == 0 || holders.List[0].Value == jobs.MarkerProbe:
		return nil, exit.Errorf(exit.Timeout, "another caller was checking the marker %q; raise --wait", m.key)
	}
	return nil, exit.Errorf(exit.Refused, "the marker %q is in use as an ordinary key, %s; rename one of the keys",
		m.key, holdersPage{holders, len(holders.List)}.describe())
}

// awaitSuccess watches the marker until it records a success that covers a call at this time. It returns nil once ctx is done, or if the leader refuses the watch.
func (m marker) awaitSuccess(ctx context.Context, calledAt time.Time) *client.Holder {
	for holders := range m.client.Watch(ctx, m.key) {
		if done := successIn(holders); m.covers(done, calledAt) {
			return done
		}
	}
	return nil
}

// successIn returns the holder of a marker if it records a success. A stale answer proves a success too, but never its absence.
func successIn(holders client.Holders) *client.Holder {
	if len(holders.List) == 0 {
		return nil
	}
	if _, done := jobs.ParseMarker(holders.List[0].Value); !done {
		return nil
	}
	return &holders.List[0]
}

// covers reports whether a record is known to be younger than the period. A marker from a backup starts its time again,
// however old the backup is, and the cluster does not know its age. The times in its value must then tell.
func (m marker) covers(done *client.Holder, calledAt time.Time) bool {
	if done == nil {
		return false
	}
	success, _ := jobs.ParseMarker(done.Value)
	isRecent := func(at time.Time) bool { return calledAt.Sub(at) < m.period }
	return done.AgeExact || isRecent(success.Ended) || isRecent(success.Started)
}

// checkCurrent returns an error if a record, which may be nil, is known to be older than the period. The run is then due,
// but could not record its success before that marker has expired.
func (m marker) checkCurrent(done *client.Holder, calledAt time.Time) error {
	if done == nil || m.covers(done, calledAt) {
		return nil
	}
	success, _ := jobs.ParseMarker(done.Value)
	if success.Ended.IsZero() { // a long run may have ended just now
		return nil
	}
	return exit.Errorf(exit.Timeout, "the marker of a run that ended at %s has yet to expire, as after a restore; to end it now: holdfast break -- %s",
		success.Ended.Format(time.RFC3339), escape.ShellWord(m.key))
}

// checksPerPeriod is how often a waiter of --once asks the leader for the holder. An absence is overestimated by up to two intervals.
const checksPerPeriod = 20

// An absenceWatch notices that a waiter of --once has had no leader for a whole period. A success can then have been
// recorded and have expired unseen, so a missing record does not show that the job is still to be run.
type absenceWatch struct {
	period time.Duration

	mu          sync.Mutex
	lastContact time.Time
	holder      uint64    // the key's token at lastContact, or 0
	returnedAt  time.Time // the end of the latest absence of a whole period, or zero
}

// watch polls the holder of key until ctx is done. Unlike the state of a session, that also reveals a pause of this process.
func (w *absenceWatch) watch(ctx context.Context, cl *client.Client, key string) {
	for cli.Sleep(ctx, w.period/checksPerPeriod) {
		if state, err := cl.Query(ctx, key); err == nil {
			w.recordContact(state.Token)
		}
	}
}

// recordContact records that a leader has just answered, and that the key has this token, or 0 if it is free.
func (w *absenceWatch) recordContact(holder uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()

	now := time.Now()
	sameRun := holder != 0 && holder == w.holder // so no run has ended meanwhile
	if now.Sub(w.lastContact) >= w.period && !sameRun {
		w.returnedAt = now
	}
	w.lastContact = now
	w.holder = holder
}

// mayHaveMissedARun reports whether this waiter was absent for a whole period in which the leader that granted token led.
// If that leader is newer, the whole cluster may have been away, and every machine would skip a job that none has run.
func (w *absenceWatch) mayHaveMissedARun(token uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	// A new leader raises the tokens to the floor, so a token shows the second in which its leader took office.
	tookOffice := tokenfloor.Passes(token).Add(-time.Second)
	return !w.returnedAt.IsZero() && w.returnedAt.Sub(tookOffice) >= w.period
}

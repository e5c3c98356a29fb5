package lockcmd

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// The marker's values are an interface: other releases and the guide's recipe use them too.
const (
	// In the record of a success, each of these follows jobs.MarkerDone, with a time. Readers must accept a value without
	// them: release 0.18 writes only the first.
	startedField = ", started "
	endedField   = ", ended "
	// probeValue is the value of a grant that only proves that the marker is free.
	probeValue = "once: checking"
)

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
	probe, err := m.take(ctx, probeValue, lease)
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

// record records the success of a run.
func (m marker) record(ctx context.Context, started, ended time.Time) error {
	value := jobs.MarkerDone + startedField + started.UTC().Format(time.RFC3339) + endedField + ended.UTC().Format(time.RFC3339Nano)
	_, err := m.take(ctx, value, m.period)
	if err != nil && !errors.Is(err, client.ErrTimeout) { // an earlier attempt may hold the marker
		return err
	}

	done, err := m.findRecord(ctx)
	if err != nil {
		return err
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
	case len(holders.List) == 0 || holders.List[0].Value == probeValue:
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
	if len(holders.List) == 0 || !strings.HasPrefix(holders.List[0].Value, jobs.MarkerDone) {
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
	isRecent := func(field string) bool {
		at, known := timeIn(done, field)
		return known && calledAt.Sub(at) < m.period
	}
	return done.AgeExact || isRecent(endedField) || isRecent(startedField)
}

// checkCurrent returns an error if a record, which may be nil, is known to be older than the period. The run is then due,
// but could not record its success before that marker has expired.
func (m marker) checkCurrent(done *client.Holder, calledAt time.Time) error {
	if done == nil || m.covers(done, calledAt) {
		return nil
	}
	ended, known := timeIn(done, endedField)
	if !known { // a long run may have ended just now
		return nil
	}
	return exit.Errorf(exit.Timeout, "the marker of a run that ended at %s has yet to expire, as after a restore; to end it now: holdfast break -- %s",
		ended.Format(time.RFC3339), escape.ShellWord(m.key))
}

// timeIn returns a time in the record of a success.
func timeIn(done *client.Holder, field string) (at time.Time, known bool) {
	_, rest, _ := strings.Cut(done.Value, field)
	text, _, _ := strings.Cut(rest, ",")
	at, err := time.Parse(time.RFC3339, text)
	return at, err == nil
}

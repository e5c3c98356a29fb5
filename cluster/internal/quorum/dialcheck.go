package quorum

import "time"

// A firewall that drops new connections is reported after at most one dialInterval and three failed dials: 24 s.
const (
	// DialTimeout bounds one dial of a DialCheck, with its handshakes. It allows for two lost SYNs.
	DialTimeout = 4 * time.Second

	dialInterval      = 10 * time.Second
	dialRetryInterval = time.Second
	// undialableAfter is how long dials must go on failing after the first failure.
	undialableAfter = 10 * time.Second
	// presumedDownAfter is the time without a ping after which a voter may be down. It exceeds LinkTimeout, so that one
	// late ping does not withdraw a report.
	presumedDownAfter = 3 * time.Second
)

// A DialCheck decides whether a voter is undialable: it is running, but new connections to it fail. Open connections
// outlive a change of firewall, DNS or certificates, whereas the next election needs new ones.
//
// Failures count only while pings show that the voter runs, so one that is down or restarts is never undialable. The
// zero value is ready for use.
type DialCheck struct {
	heardAt      time.Time
	failingSince time.Time // zero unless the latest dial has failed
	cause        error     // of the latest failure, once failures have lasted for undialableAfter
}

// Heard records that the voter has sent or answered a ping.
func (d *DialCheck) Heard(now time.Time) {
	if !d.PeerRuns(now) {
		d.forgetFailures()
	}
	d.heardAt = now
}

// PeerRuns reports whether the voter is known to be running.
func (d *DialCheck) PeerRuns(now time.Time) bool { return now.Sub(d.heardAt) <= presumedDownAfter }

// Dialed records the result of a dial that has just ended.
func (d *DialCheck) Dialed(now time.Time, err error) {
	switch {
	case err == nil:
		d.forgetFailures()
	case d.failingSince.IsZero():
		d.failingSince = now
	case now.Sub(d.failingSince) >= undialableAfter:
		d.cause = err
	}
}

func (d *DialCheck) forgetFailures() {
	d.failingSince = time.Time{}
	d.cause = nil
}

// Pause returns the time to wait before the next dial.
func (d *DialCheck) Pause() time.Duration {
	if d.failingSince.IsZero() {
		return dialInterval
	}
	return dialRetryInterval
}

// Failure returns why the voter is undialable, or nil if it is not.
func (d *DialCheck) Failure(now time.Time) error {
	if !d.PeerRuns(now) {
		return nil
	}
	return d.cause
}

package jobs

import (
	"math"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// The marker of --once is an interface: other releases and users' programs use it too.
const (
	// MarkerSuffix ends the key in which a job's success is recorded.
	MarkerSuffix = ".holdfast-once"
	// MaxOnceKeyLen is the length of the longest key that can have a marker.
	MaxOnceKeyLen = wire.MaxKeyLen - len(MarkerSuffix)
	// MarkerDone begins the value of a marker's grant that records a success. A delayed release alone would prove
	// nothing, because a graceful break is one too.
	MarkerDone = "once: done"
	// MarkerProbe is the value with which a caller that does not send wire.OpRun proves that the marker is free.
	MarkerProbe = "once: checking"
)

// The fields that may follow MarkerDone. Programs take the last word for the end of the run, so that field comes last.
const (
	overranField = ", overran"
	lateField    = ", late "
	startedField = ", started "
	endedField   = ", ended "
)

// maxLate is the highest age that a report of success can have. Any client can write a marker, and a lateness outside 0 to
// maxLate could make its success seem younger than the marker itself.
const maxLate = math.MaxUint32 * time.Millisecond

// OfMarker returns the key of the job whose marker key is, and false if key is no marker.
func OfMarker(key string) (job string, isMarker bool) {
	job, isMarker = strings.CutSuffix(key, MarkerSuffix)
	return job, isMarker && job != ""
}

// A Completion is the success that a marker records. A field is zero if the marker's value lacks it.
type Completion struct {
	Started time.Time     // when the call began that completed the job
	Ended   time.Time     // when the job succeeded
	Late    time.Duration // from then until the marker's grant
	// Overran is set if the job's other processes were terminated at its maximum hold. Its callers skip it all the same.
	Overran bool
}

// MarkerValue returns the value of a marker that records c. It omits the lateness of a punctual record.
func (c Completion) MarkerValue() string {
	value := MarkerDone
	if c.Overran {
		value += overranField
	}
	if c.Late >= time.Second {
		value += lateField + c.Late.Truncate(time.Millisecond).String()
	}
	return value + startedField + c.Started.UTC().Format(time.RFC3339) + endedField + c.Ended.UTC().Format(time.RFC3339Nano)
}

// IsDone reports whether a marker's value records a success.
func IsDone(value string) bool { return strings.HasPrefix(value, MarkerDone) }

// IsOverrun reports whether a marker's value is that of a run that overran. Such a run is complete for its callers, but is
// not the job's last success.
func IsOverrun(value string) bool { return strings.HasPrefix(value, MarkerDone+overranField) }

// ParseMarker returns the success in a marker's value, and false if the value records none.
func ParseMarker(value string) (c Completion, done bool) {
	if !IsDone(value) {
		return c, false
	}

	field := func(name string) string {
		_, rest, _ := strings.Cut(value, name)
		text, _, _ := strings.Cut(rest, ",")
		return text
	}
	c.Started, _ = time.Parse(time.RFC3339, field(startedField))
	c.Ended, _ = time.Parse(time.RFC3339, field(endedField))
	late, _ := time.ParseDuration(field(lateField))
	c.Late = min(max(late, 0), maxLate)
	c.Overran = IsOverrun(value)
	return c, true
}

// MaxSkewMS is by how many milliseconds a success may be dated in the future, because the nodes' clocks differ a little.
const MaxSkewMS = 5000

// IsAfter reports whether the success is dated after now, by more than the clocks of healthy machines differ.
func (c Completion) IsAfter(now time.Time) bool { return c.Ended.Sub(now) > MaxSkewMS*time.Millisecond }

// Age returns how long before now the job succeeded. markerAge is the age of the marker's grant, or a lower bound unless
// exact is set. The time that a marker has left says nothing, because an outage prolongs it, and a restore starts it again.
func (c Completion) Age(markerAge time.Duration, exact bool, now time.Time) time.Duration {
	age := markerAge + c.Late
	if exact || c.Ended.IsZero() {
		return age
	}
	return max(age, now.Sub(c.Ended))
}

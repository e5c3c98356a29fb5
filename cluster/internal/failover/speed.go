package failover

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/health"
)

// A Measurement has all voters time their fsyncs and round trips until it is stopped.
type Measurement interface {
	// Round ends a window, and returns its reports.
	Round() health.Round
	// Server returns one of the voters that are being measured.
	Server(node string) raft.Server
	Stop()
}

// A SpeedWatch is the slow rule. It finds a leader that commits several times slower than a follower would. It lasts
// for one term. Measuring costs CPU time and fsyncs, so it runs a Measurement only while a [health.Policy] is in doubt.
type SpeedWatch struct {
	env         *Env
	policy      *health.Policy
	measure     func() Measurement
	measurement Measurement // nil unless the voters are measuring
}

// A SpeedVerdict is the decision that a slow leader must step down. [Handovers.ForSpeed] carries it out.
type SpeedVerdict struct {
	to       raft.Server
	evidence health.Handover
}

// NewSpeedWatch returns the watch for a leader that has begun to serve. measure starts a Measurement, which must stop
// by itself when the term ends.
func NewSpeedWatch(env *Env, measure func() Measurement) *SpeedWatch {
	return &SpeedWatch{env: env, policy: health.NewPolicy(env.Self.Node), measure: measure}
}

// Step must be called once per [health.Window], with the arguments of [health.Policy.Suspect]. It returns nil if the
// leader stays.
func (w *SpeedWatch) Step(now time.Time, delay time.Duration, cpuShare float64) *SpeedVerdict {
	mayBeSlow := w.policy.Suspect(now, delay, cpuShare) // the policy needs the delays during a measurement too
	if w.measurement != nil {
		return w.checkSlow(now)
	}
	if mayBeSlow && w.env.Raft.Voters() > 2 { // of two voters, both are in every quorum
		w.measurement = w.measure()
	}
	return nil
}

// checkSlow judges one more round, and stops the measurement once that has settled the question.
func (w *SpeedWatch) checkSlow(now time.Time) (verdict *SpeedVerdict) {
	round := w.measurement.Round()
	decision := w.policy.Judge(now, round)
	w.env.Log.Debug("measured the voters", "reports", round.Reports, "cleared", decision.Cleared)
	if plan := decision.Handover; plan != nil {
		verdict = &SpeedVerdict{to: w.measurement.Server(plan.To.Node), evidence: *plan}
	}
	if verdict != nil || decision.Cleared {
		w.measurement.Stop()
		w.measurement = nil
	}
	return verdict
}

package drill

import (
	"context"
)

// scenario is one kind of fault.
type scenario struct {
	name, about string
	signals     []string // that the stop command must support; empty if a graceful stop is enough
	limits      Limits
	outage      bool // it leaves no quorum
	cuts        bool // it needs the commands to cut and to heal
	// inject injects the fault once and returns when the cluster has recovered.
	inject func(context.Context, *round) error
}

// Limits are the pass criteria of a scenario. Zero means no limit.
type Limits struct {
	MedianGap Millis `json:"median_gap_ms,omitempty"`
	MaxGap    Millis `json:"max_gap_ms,omitempty"`
	// Recovery is the time in which a slow leader must be replaced, and the callers have half their rate again.
	Recovery Millis `json:"recovery_ms,omitempty"`
	// KeysFree is the time after an outage in which the keys of the jobs that ended during it must be free.
	KeysFree Millis `json:"keys_free_ms,omitempty"`
	// NoFailures requires that no acquire by a caller fails or has an unknown outcome.
	NoFailures bool `json:"no_failures,omitempty"`
}

var scenarios = []scenario{
	{
		name: "kill-leader", about: "kill -9 the leader",
		signals: []string{sigKill}, inject: onLeader(faultKill),
		limits: Limits{MedianGap: 100 * ms, MaxGap: 600 * ms},
	},
	{
		name: "stop-leader", about: "stop the leader gracefully, so that it transfers leadership",
		inject: onLeader(faultStop), limits: Limits{MaxGap: 100 * ms, NoFailures: true},
	},
	{
		name: "kill-follower", about: "kill -9 a follower",
		signals: []string{sigKill}, inject: killFollower, limits: Limits{MaxGap: 100 * ms, NoFailures: true},
	},
	{
		name: "rolling-restart", about: "stop and restart each node in turn, gracefully",
		inject: rollingRestart, limits: Limits{MaxGap: 100 * ms, NoFailures: true},
	},
	{
		name: "partition-leader", about: "cut the leader off from its peers, while clients still reach it",
		cuts: true, inject: onLeader(faultCut), limits: Limits{MedianGap: 500 * ms, MaxGap: 1000 * ms},
	},
	{
		name: "freeze-leader", about: "pause the leader for a few seconds (SIGSTOP), then resume it",
		signals: []string{sigStop, sigCont}, inject: onLeader(faultPause), limits: Limits{MedianGap: 500 * ms, MaxGap: 1000 * ms},
	},
	{
		name: "slow-leader", about: "pause the leader for most of the time, so that it hands over",
		signals: []string{sigStop, sigCont}, inject: slowLeader, limits: Limits{MaxGap: 1000 * ms, Recovery: 5000 * ms},
	},
	{
		name: "kill-all", about: "kill -9 all nodes at once",
		signals: []string{sigKill}, inject: killAll, outage: true,
	},
	{
		name: "long-outage", about: "kill -9 a majority for 8s, under jobs with a lease of 5s",
		signals: []string{sigKill}, inject: longOutage, outage: true, limits: Limits{KeysFree: 2000 * ms},
	},
}

// Scenarios returns the names of the scenarios that need only a stop and a start command, and a short description
// of every scenario. See also [Config.Possible].
func Scenarios() (names []string, about map[string]string) {
	about = map[string]string{}
	for _, s := range scenarios {
		about[s.name] = s.about
	}
	withSignals := Config{StopCmd: "{signal}"}
	return withSignals.Possible(), about
}

// onNode causes a fault on one node, lets the cluster run without it, and reverts the fault.
func (r *round) onNode(ctx context.Context, f *fault, at int) error {
	stalls := !f.endsProcess()
	over := r.during(f.name, r.nodes[at].Name, stalls)
	defer over()

	if err := r.inject(ctx, f, at); err != nil {
		return err
	}

	length := settleTime
	if stalls {
		length = 3 * settleTime // so that leases expire which the node still takes for valid
	}
	if err := r.runWithout(ctx, f, at, length); err != nil {
		return err
	}
	return r.restore(ctx, f)
}

func onLeader(f *fault) func(context.Context, *round) error {
	return func(ctx context.Context, r *round) error {
		leader, err := r.prepare(ctx)
		if err != nil {
			return err
		}
		return r.onNode(ctx, f, leader)
	}
}

func killFollower(ctx context.Context, r *round) error {
	leader, err := r.prepare(ctx)
	if err != nil {
		return err
	}
	return r.onNode(ctx, faultKill, (leader+1)%len(r.nodes))
}

func (r *round) restart(ctx context.Context, at int) error {
	if _, err := r.prepare(ctx); err != nil {
		return err
	}
	return r.onNode(ctx, faultStop, at)
}

func rollingRestart(ctx context.Context, r *round) error {
	for at := range r.nodes {
		if err := r.restart(ctx, at); err != nil {
			return err
		}
	}
	return nil
}

func killAll(ctx context.Context, r *round) error {
	if _, err := r.prepare(ctx); err != nil {
		return err
	}

	over := r.during(faultKill.name, "", false)
	defer over()

	for at := range r.nodes {
		if err := r.inject(ctx, faultKill, at); err != nil {
			return err
		}
	}
	return r.restore(ctx, faultKill)
}

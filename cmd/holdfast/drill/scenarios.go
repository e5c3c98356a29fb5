package drill

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/verify"
)

// scenario is one kind of fault.
type scenario struct {
	name, about string
	signals     []string // that the stop command must support; empty if a graceful stop is enough
	limits      Limits
	outage      bool // it leaves no quorum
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
		signals: []string{sigKill}, inject: killLeader,
		limits: Limits{MedianGap: 100 * ms, MaxGap: 600 * ms},
	},
	{
		name: "stop-leader", about: "stop the leader gracefully, so that it transfers leadership",
		inject: stopLeader, limits: Limits{MaxGap: 100 * ms, NoFailures: true},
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
		name: "freeze-leader", about: "pause the leader for a few seconds (SIGSTOP), then resume it",
		signals: []string{sigStop, sigCont}, inject: freezeLeader, limits: Limits{MedianGap: 500 * ms, MaxGap: 1000 * ms},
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

// Scenarios returns the names of all scenarios and a short description of each.
func Scenarios() (names []string, about map[string]string) {
	about = map[string]string{}
	for _, s := range scenarios {
		names, about[s.name] = append(names, s.name), s.about
	}
	return names, about
}

// round is one injection of a fault.
type round struct {
	*fleet
	rec    *verify.Recorder
	faults []verify.Fault
	settle func(context.Context) error // waits briefly

	limits     Limits
	firstOp    int    // of the history, shortly before this round
	recovery   Millis // see Round.Recovery
	stayedSlow bool   // for all of Limits.Recovery
	jobs       outageTally
}

// during records a fault on a node that lasts until the returned function is called.
func (r *round) during(kind, node string, stalls bool) (over func()) {
	from := r.rec.Now()
	return func() {
		r.faults = append(r.faults, verify.Fault{Kind: kind, Node: node, From: from, To: r.rec.Now(), Stalls: stalls})
	}
}

func killLeader(ctx context.Context, r *round) error {
	at, err := r.leader(ctx, -1)
	if err != nil {
		return err
	}
	defer r.during("kill -9", r.nodes[at].Name, false)()
	if err := r.signal(ctx, at, sigKill); err != nil {
		return err
	}
	if _, err := r.leader(ctx, at); err != nil {
		return err
	}
	return r.startAfterPause(ctx, at)
}

// startAfterPause lets the cluster run briefly without a stopped node, then starts the node.
func (r *round) startAfterPause(ctx context.Context, at int) error {
	if err := r.settle(ctx); err != nil {
		return err
	}
	return r.revive(ctx, at)
}

func killFollower(ctx context.Context, r *round) error {
	at, err := r.follower(ctx)
	if err != nil {
		return err
	}
	defer r.during("kill -9", r.nodes[at].Name, false)()
	if err := r.signal(ctx, at, sigKill); err != nil {
		return err
	}
	return r.startAfterPause(ctx, at)
}

func stopLeader(ctx context.Context, r *round) error {
	at, err := r.leader(ctx, -1)
	if err != nil {
		return err
	}
	return r.restart(ctx, at)
}

func (r *round) restart(ctx context.Context, at int) error {
	defer r.during("stop", r.nodes[at].Name, false)()
	if err := r.signal(ctx, at, sigTerm); err != nil {
		return err
	}
	err := r.until(ctx, r.nodes[at].Name+" to stop", func(s []state) bool {
		return s[at] == stateDown && slices.Contains(s, stateLeader)
	})
	if err != nil {
		return err
	}
	return r.startAfterPause(ctx, at)
}

func rollingRestart(ctx context.Context, r *round) error {
	for at := range r.nodes {
		if err := r.restart(ctx, at); err != nil {
			return err
		}
	}
	return nil
}

func freezeLeader(ctx context.Context, r *round) error {
	at, err := r.leader(ctx, -1)
	if err != nil {
		return err
	}
	defer r.during("frozen", r.nodes[at].Name, true)()
	if err = r.signal(ctx, at, sigStop); err == nil {
		_, err = r.leader(ctx, at)
	}
	for range 3 {
		if err == nil {
			err = r.settle(ctx)
		}
	}
	// Always resume the node, even after an error: a stop command that failed may still have paused it.
	thaw, cancel := context.WithTimeout(context.WithoutCancel(ctx), commandTimeout)
	defer cancel()
	if err := r.signal(thaw, at, sigCont); err != nil {
		return err
	}
	r.revertedAt = time.Now()
	if err != nil {
		return err
	}
	return r.waitHealthy(ctx)
}

func killAll(ctx context.Context, r *round) error {
	defer r.during("kill -9", "", false)()
	all := make([]int, len(r.nodes))
	for at := range r.nodes {
		all[at] = at
		if err := r.signal(ctx, at, sigKill); err != nil {
			return err
		}
	}
	return r.revive(ctx, all...)
}

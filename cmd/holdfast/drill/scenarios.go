package drill

import (
	"context"
	"slices"
	"time"

	check "github.com/holdfast-lock/holdfast/cluster/verify"
)

// scenario is one kind of harm.
type scenario struct {
	name, about string
	signals     []string // that the stop command has to know; none if it only stops in good order
	limits      Limits
	// harm does it once, and returns when the cluster is well again.
	harm func(context.Context, *round) error
}

// Limits are what a scenario may cost; 0 is anything.
type Limits struct {
	MedianGap Millis `json:"median_gap_ms,omitempty"`
	MaxGap    Millis `json:"max_gap_ms,omitempty"`
	// NoFailures says that no caller may be refused a lock or left in doubt.
	NoFailures bool `json:"no_failures,omitempty"`
}

var scenarios = []scenario{
	{
		name: "kill-leader", about: "kill -9 of the node that leads",
		signals: []string{sigKill}, harm: killLeader,
		limits: Limits{MedianGap: 600 * ms, MaxGap: 1200 * ms},
	},
	{
		name: "stop-leader", about: "the node that leads is stopped in good order and hands over",
		harm: stopLeader, limits: Limits{MaxGap: 100 * ms, NoFailures: true},
	},
	{
		name: "kill-follower", about: "kill -9 of a node that follows",
		signals: []string{sigKill}, harm: killFollower, limits: Limits{MaxGap: 100 * ms, NoFailures: true},
	},
	{
		name: "rolling-restart", about: "each node in turn is stopped in good order and started again",
		harm: rollingRestart, limits: Limits{MaxGap: 100 * ms, NoFailures: true},
	},
	{
		name: "freeze-leader", about: "the node that leads stands still for some seconds (SIGSTOP) and goes on as if nothing had happened",
		signals: []string{sigStop, sigCont}, harm: freezeLeader, limits: Limits{MaxGap: 5000 * ms},
	},
	{
		name: "kill-all", about: "kill -9 of all nodes at once",
		signals: []string{sigKill}, harm: killAll,
	},
}

// Scenarios are the names of all there are, with a word on each.
func Scenarios() (names []string, about map[string]string) {
	about = map[string]string{}
	for _, s := range scenarios {
		names, about[s.name] = append(names, s.name), s.about
	}
	return names, about
}

// round is one time that harm is done.
type round struct {
	*fleet
	rec    *check.Recorder
	faults []check.Fault
	calm   func(context.Context) error // lets a moment pass
}

// during records that something is wrong with a node until the returned function is
// called.
func (r *round) during(kind, node string, stalls bool) (over func()) {
	from := r.rec.Now()
	return func() {
		r.faults = append(r.faults, check.Fault{Kind: kind, Node: node, From: from, To: r.rec.Now(), Stalls: stalls})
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
	return r.back(ctx, at)
}

// back starts a node that is down, after a moment without it.
func (r *round) back(ctx context.Context, at int) error {
	if err := r.calm(ctx); err != nil {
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
	return r.back(ctx, at)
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
	err := r.until(ctx, r.nodes[at].Name+" has not stopped", func(s []state) bool {
		return s[at] == silent && slices.Contains(s, leads)
	})
	if err != nil {
		return err
	}
	return r.back(ctx, at)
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
			err = r.calm(ctx)
		}
	}
	// Whatever went wrong meanwhile, it is not left frozen: a command that failed may have done it.
	thaw, cancel := context.WithTimeout(context.WithoutCancel(ctx), commandTimeout)
	defer cancel()
	if err := r.signal(thaw, at, sigCont); err != nil {
		return err
	}
	r.undone = time.Now()
	if err != nil {
		return err
	}
	return r.well(ctx)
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

package drill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/verify"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

const settleTime = time.Second

// runner runs the scenarios of one drill.
type runner struct {
	*fleet
	cfg       *Config
	injector  *injector
	holders   *holders
	clusterID string // from checkTarget
}

func newRunner(cfg *Config) *runner {
	if cfg.machine == nil {
		cfg.machine = &machine{connect: cfg.Credentials.connect, options: cfg.Credentials.options(), shell: runShell}
	}
	f := &fleet{nodes: cfg.Nodes, machine: cfg.machine, secret: cfg.Credentials.Secret, timeout: cfg.Patience, interval: cfg.load().pollInterval}
	return &runner{fleet: f, cfg: cfg, injector: &injector{cfg: cfg, fleet: f}, holders: &holders{fleet: f, prefix: uniquePrefix()}}
}

// checkTarget returns nil if the nodes are the wanted cluster, and fit for a drill.
func (r *runner) checkTarget(ctx context.Context) error {
	var wrongCluster error
	seen, err := r.until(ctx, r.timeout, "all of --nodes to follow one leader", func(seen []observation) bool {
		wrongCluster = r.checkCluster(seen, r.cfg.ClusterName)
		return wrongCluster != nil || healthy(seen)
	})
	if wrongCluster != nil {
		return wrongCluster
	}
	if err != nil {
		return fmt.Errorf("the cluster is unhealthy before the drill: %w", err)
	}
	for _, one := range seen {
		r.clusterID = cmp.Or(r.clusterID, one.clusterID)
	}
	return r.awaitSafeFailover(ctx)
}

// run runs one scenario under load. It always returns a result. An error means that the drill could not go on.
func (r *runner) run(ctx context.Context, s scenario) (*Result, error) {
	t := &trial{runner: r, scenario: s, rec: verify.NewRecorder()}
	t.res = &Result{ // non-nil slices encode as [], not null
		Name: s.name, About: s.about, Limits: s.limits.with(r.cfg.Allow),
		Rounds: []Round{}, Violations: []verify.Violation{}, Faults: []Window{}, evidence: []*evidence{},
	}
	err := t.runRounds(ctx)
	t.endLoad()
	if err != nil {
		t.reverted = 0
		err = t.res.abort(ctx, err)
	}
	renew, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	t.res.addHolders(r.holders.count(renew), s.outage)
	t.res.evaluate(t.rec.History(), t.reverted)
	return t.res, err
}

// trial is the state of a scenario between its rounds.
type trial struct {
	*runner
	scenario scenario
	rec      *verify.Recorder
	res      *Result
	stopLoad func()        // nil while no load runs
	reverted time.Duration // when the last fault was reverted, on the recorder's clock
	lengths  [2]int        // of the history at the end of the last two rounds
}

func (t *trial) runRounds(ctx context.Context) error {
	if err := t.holders.refill(ctx); err != nil {
		return err
	}
	for number := 1; number <= t.cfg.Rounds; number++ {
		if err := t.ensureLoad(ctx); err != nil {
			return err
		}
		if err := t.runRound(ctx, number); err != nil {
			return err
		}
		if t.cfg.Production && t.hasFailed() {
			break
		}
	}
	return nil
}

// ensureLoad starts the load unless it runs.
func (t *trial) ensureLoad(ctx context.Context) (err error) {
	if t.stopLoad != nil {
		return nil
	}
	t.stopLoad, err = t.cfg.load().start(ctx, t.fleet, t.rec)
	if err != nil {
		return err
	}
	return settle(ctx)
}

func (t *trial) endLoad() {
	if t.stopLoad != nil {
		t.stopLoad()
		t.stopLoad = nil
	}
}

// runRound runs and measures one round. If that fails, it cleans up before anything else.
func (t *trial) runRound(ctx context.Context, number int) error {
	r := &round{runner: t.runner, rec: t.rec, number: number, limits: t.res.Limits, firstOp: t.lengths[0]}
	err := t.scenario.inject(ctx, r)
	if err == nil {
		t.reverted = t.rec.Now() - time.Since(t.injector.revertedAt)
		err = settle(ctx)
	}
	if err == nil {
		err = t.awaitSafeFailover(ctx) // or the last round could pass with a node that never becomes ready
	}
	if err == nil {
		_, err = t.waitHealthy(ctx) // a restarted node may lose contact with the leader while it catches up
	}
	if err != nil {
		t.res.down = t.injector.cleanUp(ctx)
	}
	if len(r.faults) == 0 {
		return err
	}
	if err != nil {
		r.faults[len(r.faults)-1].To = t.rec.Now() // it lasted through the cleanup
	}

	for _, one := range r.faults {
		t.rec.AddFault(one)
	}
	h, length := t.rec.Since(r.firstOp)
	t.lengths = [2]int{t.lengths[1], length}
	t.res.add(h, r.faults)
	t.res.addRecovery(r.recovery, r.stayedSlow)
	t.res.jobs.add(r.jobs)
	t.res.evidence = append(t.res.evidence, r.evidence...)
	if !errors.As(err, new(*unobservedError)) {
		t.cfg.printf("  %*d/%d  %v", len(strconv.Itoa(t.cfg.Rounds)), number, t.cfg.Rounds, t.res.Rounds[number-1])
	}
	return err
}

// hasFailed reports whether the rounds so far fail the scenario. It ends the load, because the checks need a history
// without requests in flight.
func (t *trial) hasFailed() bool {
	t.endLoad()
	sofar := Result{Limits: t.res.Limits, Rounds: t.res.Rounds, Violations: slices.Clone(t.res.Violations)}
	sofar.Limits.MedianGap = 0 // later rounds may still lower the median
	sofar.evaluate(t.rec.History(), t.reverted)
	return !sofar.OK || t.holders.anyLost()
}

// abort records the error that ended a scenario early. It returns nil if the error is a finding of the drill.
func (r *Result) abort(ctx context.Context, err error) error {
	r.aborted = true
	v := verify.Violation{Check: checkFinished, Text: err.Error()}
	failed, isCommand := errors.AsType[*commandError](err)
	switch {
	case errors.As(err, new(*unhealthyError)):
		v.Check = "recovered"
		err = nil
	case errors.As(err, new(*unobservedError)):
		v.Check = checkFault
		err = nil
	case ctx.Err() != nil:
		v.Text = "the drill was interrupted"
	case isCommand:
		v.Text = failed.summary
	}
	r.Violations = append(r.Violations, v)
	return err
}

// settle waits for settleTime.
func settle(ctx context.Context) error {
	sleep.For(ctx, settleTime)
	return ctx.Err()
}

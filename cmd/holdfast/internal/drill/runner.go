package drill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/internal/sleep"
	"github.com/holdfast-lock/holdfast/internal/verify"
)

const settleTime = time.Second

// runner runs the scenarios of one drill.
type runner struct {
	*observer
	cfg      *Config
	injector *injector
	holders  *holders
	lock     *drillLock
	others   *bystanders

	// From checkTarget:
	clusterID string
	voters    *voterCheck // only in production
}

func newRunner(cfg *Config) *runner {
	if cfg.machine == nil {
		cfg.machine = &machine{connect: cfg.Credentials.connect, options: cfg.Credentials.options(), shell: runShell}
	}

	o := &observer{
		nodes: cfg.Nodes, machine: cfg.machine, secret: cfg.Credentials.Secret,
		timeout: cfg.Patience, interval: cfg.load().pollInterval, hasLed: make([]atomic.Bool, len(cfg.Nodes)),
	}
	return &runner{
		observer: o,
		cfg:      cfg,
		injector: &injector{cfg: cfg, observer: o},
		holders:  &holders{observer: o, prefix: uniquePrefix()},
		lock:     &drillLock{cfg: cfg, observer: o},
	}
}

// checkTarget returns nil if the nodes are the wanted cluster, and fit for a drill.
func (r *runner) checkTarget(ctx context.Context) error {
	if err := r.lock.checkFree(ctx); err != nil { // first, because the other drill's faults make the cluster unhealthy
		return err
	}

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
	r.voters = newVoterCheck(ctx, r.cfg)
	return r.awaitSafeFailover(ctx)
}

// run runs one scenario under load. It always returns a result. An error means that the drill could not go on.
func (r *runner) run(ctx context.Context, s scenario) (*Result, error) {
	sr := &scenarioRun{runner: r, scenario: s, rec: verify.NewRecorder()}
	sr.res = &Result{ // non-nil slices encode as [], not null
		Name: s.name, About: s.about, Limits: s.limits.with(r.cfg.Allow),
		Rounds: []Round{}, Violations: []verify.Violation{}, Faults: []Window{}, evidence: []*evidence{},
	}

	err := sr.runRounds(ctx)
	sr.endLoad()
	if err != nil {
		sr.reverted = 0 // a fault may remain, so the history is not checked for a recovery
		err = sr.res.abort(ctx, err)
	}

	renew, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	sr.res.addHolders(r.holders.count(renew), s.outage)
	sr.res.evaluate(sr.rec.History(), sr.reverted)
	return sr.res, err
}

// scenarioRun is the state of a scenario between its rounds.
type scenarioRun struct {
	*runner
	scenario scenario
	rec      *verify.Recorder
	res      *Result
	stopLoad func()        // nil while no load runs
	reverted time.Duration // when the last fault was reverted, on the recorder's clock
	lengths  [2]int        // of the history at the end of the last two rounds
}

func (sr *scenarioRun) runRounds(ctx context.Context) error {
	if err := sr.holders.refill(ctx); err != nil {
		return err
	}

	for number := 1; number <= sr.cfg.Rounds; number++ {
		if err := sr.ensureLoad(ctx); err != nil {
			return err
		}
		if err := sr.runRound(ctx, number); err != nil {
			return err
		}
		if sr.cfg.Production && sr.hasFailed() {
			break
		}
	}
	return nil
}

// ensureLoad starts the load unless it runs.
func (sr *scenarioRun) ensureLoad(ctx context.Context) (err error) {
	if sr.stopLoad != nil {
		return nil
	}

	sr.stopLoad, err = sr.cfg.load().start(ctx, sr.observer, sr.rec)
	if err != nil {
		return err
	}
	return settle(ctx)
}

func (sr *scenarioRun) endLoad() {
	if sr.stopLoad != nil {
		sr.stopLoad()
		sr.stopLoad = nil
	}
}

// runRound runs and measures one round. If that fails, it cleans up before anything else.
func (sr *scenarioRun) runRound(ctx context.Context, number int) error {
	// The round's history includes the previous round, because a gap starts at the last grant before the fault.
	r := &round{runner: sr.runner, rec: sr.rec, number: number, limits: sr.res.Limits, firstOp: sr.lengths[0]}
	err := sr.scenario.inject(ctx, r)
	if err == nil {
		sr.reverted = sr.rec.Now() - time.Since(sr.injector.revertedAt)
		err = settle(ctx)
	}
	if err == nil {
		err = sr.awaitSafeFailover(ctx) // or the last round could pass with a node that never becomes ready
	}
	if err == nil {
		_, err = sr.waitHealthy(ctx) // a restarted node may lose contact with the leader while it catches up
	}

	if err != nil {
		sr.res.down = sr.injector.cleanUp(ctx)
	}

	if len(r.faults) == 0 {
		return err
	}
	if err != nil {
		r.faults[len(r.faults)-1].To = sr.rec.Now() // it lasted through the cleanup
	}

	sr.measure(r)

	// A fault that was not observed has no measurements worth printing.
	if !errors.As(err, new(*unobservedError)) {
		width := len(strconv.Itoa(sr.cfg.Rounds))
		sr.cfg.printf("  %*d/%d  %v", width, number, sr.cfg.Rounds, sr.res.Rounds[number-1])
	}
	return err
}

// measure adds a round's faults to the history, and its measurements to the result.
func (sr *scenarioRun) measure(r *round) {
	for _, one := range r.faults {
		sr.rec.AddFault(one)
	}

	h, length := sr.rec.Since(r.firstOp)
	sr.lengths = [2]int{sr.lengths[1], length}
	sr.res.add(h, r.faults)
	sr.res.addRecovery(r.recovery, r.stayedSlow)
	sr.res.jobs.add(r.jobs)
	sr.res.evidence = append(sr.res.evidence, r.evidence...)
}

// hasFailed reports whether the rounds so far fail the scenario. It ends the load, because the checks need a history
// without requests in flight.
func (sr *scenarioRun) hasFailed() bool {
	sr.endLoad()

	sofar := Result{Limits: sr.res.Limits, Rounds: sr.res.Rounds, Violations: slices.Clone(sr.res.Violations)}
	sofar.Limits.MedianGap = 0 // later rounds may still lower the median
	sofar.evaluate(sr.rec.History(), sr.reverted)
	return !sofar.OK || sr.holders.anyLost()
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
	case errors.As(err, new(*expiredError)):
		v.Check = checkExpired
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

// Package drill injects faults into a running cluster under load and reports what clients observed:
// how long no lock was granted, how many acquires failed, and whether any guarantee was violated.
//
// It injects faults through shell commands, so it works with any process manager, and it observes
// them only as a client: a probe shows whether a node leads, follows or is down, and which process
// answers.
//
// Two loads run during a drill. verify.RunWorkload speaks the wire protocol directly and exercises
// every operation. The callers each acquire and release their own lock through the Go client, and
// the report's measurements come from them. Both record into one history, which package verify
// checks. A gap is the longest time between two consecutive grants to any caller that overlaps a
// fault. Long-running holders show whether jobs would have been killed.
//
// A [Verdict] separates a broken guarantee from lost availability and from an exceeded time budget.
//
// # Invariants
//
//  1. A round passes only if its fault was observed on the intended node.
//  2. A fault is recorded before its command runs. However a round ends, the drill tries to revert it.
//  3. In production, one node at a time has a fault, and only after [drillcheck.Inspector.CheckFailover] has passed.
//  4. A report contains neither a command nor its output.
//  5. In production, the drill has no client while it tests the voters, and holds a lock of its own during its faults.
package drill

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/drillcheck"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/plural"
)

// Config describes the cluster and the scenarios to run.
type Config struct {
	Subject
	Nodes []Node
	// StopCmd is a shell command that sends {signal} (TERM, KILL, STOP or CONT) to {node}. If it does
	// not contain {signal}, it must stop the node gracefully, and only the scenarios that need no other
	// signal can run. StartCmd starts {node}; it may be called for a node that is already running.
	StopCmd, StartCmd string
	Scenarios         []string
	Rounds            int           // per scenario
	Allow             time.Duration // added to each scenario's time limits
	// Patience is the timeout for the cluster to recover. It only bounds a failing drill; the callers
	// measure the actual recovery time.
	Patience    time.Duration
	Progress    io.Writer
	Credentials Credentials
	// ExclusiveOnly leaves out semaphores, read/write locks and delayed releases.
	ExclusiveOnly bool

	// CutCmd cuts {node} off from its peers but not from clients, and HealCmd ends that. Both are optional.
	CutCmd, HealCmd string
	// ClusterName, if not empty, makes Run fail with client.ErrWrongCluster if a node tells another name.
	ClusterName string
	// Production keeps the quorum, uses a light load, and stops at the first failed round. It needs an Inspector.
	Production bool
	Inspector  *drillcheck.Inspector
	// SkipTransfers leaves out the first step of a production drill, in which each voter leads.
	SkipTransfers bool
	// MaxExpired, if not nil, fails a production drill in which more grants of other clients expire.
	MaxExpired *int
	// OnPending, if not nil, is called with the commands that would revert the current faults, whenever those change.
	OnPending func(commands []string)

	machine *machine // nil means the real one
}

// printf prints a line of progress.
func (c *Config) printf(format string, args ...any) {
	fmt.Fprintf(escape.TextWriter(c.Progress), format+"\n", args...)
}

// Run runs the scenarios in order. If the cluster fails one, Run returns a Report that is not OK. An
// error means that the drill itself could not run, or could not finish. In that second case, Run has
// tried to revert its faults, and also returns the report so far.
func Run(ctx context.Context, cfg Config) (*Report, error) {
	list, err := cfg.chosen()
	if err != nil {
		return nil, err
	}

	r := newRunner(&cfg)
	defer r.holders.close()
	defer r.lock.release()
	if err := r.checkTarget(ctx); err != nil {
		return nil, err
	}

	rep := &Report{
		Subject: cfg.Subject, Started: time.Now(), Nodes: cfg.Nodes, Scenarios: []*Result{}, OK: true,
		allow: cfg.Allow, options: cfg.options(),
	}
	cfg.printf("%s", rep.Tested())
	r.warnOfLongFailover()

	r.others = &bystanders{cfg: &cfg, clusterID: r.clusterID, since: rep.Started}
	held := r.others.held(ctx)
	if held > 0 && !cfg.Production {
		cfg.printf("warning: other clients hold %s, and this drill may stop their jobs; for a cluster in use, press Ctrl-C and add --production",
			plural.Count(held, "grant"))
	}

	if err := r.prepareFaults(ctx, rep); err != nil {
		return nil, err
	}
	err = ctx.Err()
	if rep.OK {
		err = r.runAll(ctx, list, rep)
	}
	r.lock.release()
	r.holders.close() // they would keep a leader that other clients cannot reach

	r.finish(ctx, rep, held)
	return rep, err
}

// prepareFaults tests the voters and, unless that fails the report, starts the clients that last for the whole drill.
func (r *runner) prepareFaults(ctx context.Context, rep *Report) error {
	if r.voters != nil {
		err := r.voters.transferToEach(ctx, rep, &r.others.sample)
		if err != nil || !rep.OK {
			return err
		}
	}

	if err := r.lock.acquire(ctx); err != nil {
		return err
	}
	if err := r.holders.refill(ctx); err != nil {
		return errCannotAcquire(err)
	}
	return nil
}

// finish completes the report, and prints what concerns the whole drill.
func (r *runner) finish(ctx context.Context, rep *Report, heldBefore int) {
	cfg := r.cfg
	if rest := cfg.Scenarios[len(rep.Scenarios):]; len(rest) > 0 {
		cfg.printf("the drill stopped early, and did not run %s", strings.Join(rest, ", "))
	}
	rep.skipped = cfg.skipped(rep.Scenarios)

	if r.voters != nil {
		r.voters.finish(ctx, rep, r.neverLed())
	}
	if cfg.Production {
		rep.others = r.others.countExpiries(ctx, heldBefore)
		rep.addViolations(rep.others.check(cfg.MaxExpired)...)
	}

	cfg.printf("%s", rep.Checked())
	for _, warning := range rep.warnings() {
		cfg.printf("warning: %s", warning)
	}
	if cfg.Production {
		cfg.printf("%v", rep.others)
		cfg.printf("verdict: %s", rep.headline())
	}
}

// runAll adds each scenario's result to the report, until one ends the drill.
func (r *runner) runAll(ctx context.Context, list []scenario, rep *Report) error {
	for _, s := range list {
		r.cfg.printf("%s: %s", s.name, s.about)
		res, err := r.run(ctx, s)
		if res.preventedByExpiries() { // finish reports them
			break
		}

		rep.Scenarios = append(rep.Scenarios, res)
		rep.OK = rep.OK && res.OK
		r.cfg.printf("  %s", res.progress())

		if err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		failedInProduction := r.cfg.Production && !res.OK
		if res.aborted || failedInProduction {
			break
		}
	}
	return nil
}

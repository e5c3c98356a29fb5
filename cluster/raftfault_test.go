package cluster

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/internal/sleep"
)

var (
	raftFaultSeed   = flag.Uint64("raftfault.seed", 0, "TestRaftFaults: seed of the first round, counting up from there; 0 = random")
	raftFaultRounds = flag.Int("raftfault.rounds", 2, "TestRaftFaults: least number of rounds")
	raftFaultTime   = flag.Duration("raftfault.time", 0, "TestRaftFaults: keep starting rounds for this long")
	raftFaultLength = flag.Duration("raftfault.length", 6*time.Second, "TestRaftFaults: length of each round's fault schedule")
	raftFaultStore  = flag.String("raftfault.store", "", "TestRaftFaults: log store, wal or bolt; empty = both")
	raftFaultAtOnce = flag.Int("raftfault.parallel", 2, "TestRaftFaults: rounds that run at the same time")
)

// TestRaftFaults runs the real raft, transport and stores under random faults. Each round starts a
// cluster, runs the schedule of one seed (faultPlan) while raftChecker watches, heals all faults,
// and requires full recovery. A seed fixes the schedule but not the goroutines' interleaving, so
// reproducing a failure may take several runs (-count).
func TestRaftFaults(t *testing.T) {
	t.Parallel()
	if s := *raftFaultStore; s != "" && s != LogStoreWAL && s != LogStoreBolt {
		t.Fatalf("-raftfault.store %q: use %s or %s, or leave it out for both", s, LogStoreWAL, LogStoreBolt)
	}
	firstSeed, end := *raftFaultSeed, time.Now().Add(*raftFaultTime)
	if firstSeed == 0 {
		firstSeed = seedWithHeldAppends(*raftFaultLength)
	}
	total := &faultCoverage{}
	var rounds atomic.Int64
	var wg sync.WaitGroup
	for range max(*raftFaultAtOnce, 1) {
		wg.Go(func() {
			for !t.Failed() {
				round := int(rounds.Add(1)) - 1
				if round >= *raftFaultRounds && time.Now().After(end) {
					return
				}
				plan := newFaultPlan(firstSeed+uint64(round), *raftFaultStore, *raftFaultLength)
				t.Run(fmt.Sprint("seed=", plan.seed), func(t *testing.T) {
					t.Logf("repeat with: -run 'TestRaftFaults$' -raftfault.seed %d -raftfault.rounds 1 -raftfault.length %v -raftfault.store %s -count 10",
						plan.seed, plan.length, plan.store)
					simulate(t, func(t *testing.T) { newRaftFaultRun(t, plan, total).run() })
				})
			}
		})
	}
	wg.Wait()
	t.Logf("all rounds from seed %d: %v", firstSeed, total)
	// What a few rounds reach depends on the seeds, so only a long run must reach everything.
	switch missing := strings.Join(total.missing(), ", no "); {
	case missing == "" || t.Failed():
	case *raftFaultTime >= 5*time.Minute:
		t.Errorf("the run proves too little: it had no %s", missing)
	default:
		t.Logf("NOT COVERED: this short run had no %s", missing)
	}
}

// seedWithHeldAppends returns a random seed whose schedule holds back a follower's AppendEntries
// while the membership changes, so that even the shortest run has one such round.
func seedWithHeldAppends(length time.Duration) uint64 {
	for {
		p := newFaultPlan(1+rand.Uint64N(1e9), "", max(length, time.Second))
		holds := slices.ContainsFunc(p.steps, func(s faultStep) bool { return s.action == actHold })
		if holds && p.profile == replicationFaults && p.has(stepMembership) && p.store == LogStoreBolt {
			return p.seed
		}
	}
}

// raftFaultRun is one round.
type raftFaultRun struct {
	t       *testing.T
	plan    *faultPlan
	nodes   []*faultyNode
	network *faultyNetwork
	check   *raftChecker
	clients *lockClients
	covered *faultCoverage

	lines *logBuffer // of all nodes and of the schedule, in order
	log   *slog.Logger
	began time.Time // the schedule

	ctx      context.Context // ends at the first violation
	abort    context.CancelFunc
	faults   context.Context // ends with ctx or the schedule
	heal     context.CancelFunc
	operator sync.Mutex // one membership change or wipe at a time

	violation atomic.Pointer[raftViolation] // the first
}

type raftViolation struct {
	text string
	at   time.Time
}

const violationMark = "VIOLATION"

func newRaftFaultRun(t *testing.T, plan *faultPlan, total *faultCoverage) *raftFaultRun {
	r := &raftFaultRun{t: t, plan: plan, covered: &faultCoverage{parent: total}, lines: &logBuffer{}, began: time.Now()}
	r.ctx, r.abort = context.WithCancel(t.Context())
	r.faults, r.heal = context.WithCancel(r.ctx)
	r.log = slog.New(slog.NewTextHandler(io.MultiWriter(r.lines, testLog{t, t.Name()}), nil))
	r.network = newFaultyNetwork(r.faults, plan, r.covered, r.log)
	r.check = newRaftChecker(r.violated, r.covered)
	r.clients = newLockClients(plan, r.check)
	c := newClusterOn(t, plan.size, plan.store)
	c.join(fmt.Sprint("n", plan.size+1))
	for _, tn := range c.nodes {
		tn.setHeartbeatTimeout(plan.heartbeatTimeout)
		tn.cfg.LogStore, tn.cfg.Logger, tn.cfg.MaxAppendEntries = plan.store, r.log, plan.maxAppendEntries
		tn.cfg.SnapshotInterval, tn.cfg.SnapshotThreshold, tn.cfg.TrailingLogs = 100*time.Millisecond, plan.snapshotThreshold, 64
		tn.cfg.StoreTimeout = time.Minute // a stall must not trip the I/O watchdog
		r.nodes = append(r.nodes, &faultyNode{testNode: tn})
	}
	return r
}

// violated ends the round. Any goroutine may call it, also after the round.
func (r *raftFaultRun) violated(format string, args ...any) {
	v := &raftViolation{fmt.Sprintf(format, args...), time.Now()}
	if r.violation.CompareAndSwap(nil, v) {
		r.log.Error(violationMark, "what", v.text)
		r.abort()
	}
}

func (r *raftFaultRun) run() {
	r.t.Log(r.plan)
	var inspectors sync.WaitGroup
	defer func() {
		r.abort()
		inspectors.Wait()
		for _, fn := range r.nodes {
			r.stopNode(fn, false)
		}
		r.network.pending.Wait()
		r.report()
	}()
	for _, fn := range r.nodes {
		r.startNode(fn)
		inspectors.Go(func() { r.watch(fn) })
	}
	if r.await("the cluster forms", r.formed) {
		r.runSchedule()
		r.checkRecovery()
	}
}

func (r *raftFaultRun) formed() bool {
	lead := r.leader()
	var first raft.Log
	if lead == nil || lead.store.Log.GetLog(1, &first) != nil {
		return false
	}
	r.check.bootstrapped(&first)
	_, voters, _ := r.members(lead)
	return voters == r.plan.size
}

// watch inspects a node until the round ends. It samples often because the next configuration
// entry or snapshot hides a diverged configuration.
func (r *raftFaultRun) watch(fn *faultyNode) {
	interval := 10 * time.Millisecond
	for i := 0; sleep.For(r.ctx, interval); i++ {
		r.inspectNode(fn, func(n *Node) {
			r.check.inspect(n)
			if i%10 == 0 {
				r.check.inspectLog(n, 32)
				r.check.inspectSnapshots(n)
			}
			if i%100 == 99 {
				r.check.inspectTable(n)
			}
		})
	}
}

// runSchedule runs the clients and the faults, and returns when all faults are healed.
func (r *raftFaultRun) runSchedule() {
	var wg sync.WaitGroup
	for range 32 { // enough for group commit to keep the log growing on a slow disk
		wg.Go(func() {
			for sleep.For(r.faults, rand.N(2*r.plan.thinkTime)) {
				if leaders := r.leaders(); len(leaders) > 0 {
					r.clients.propose(r.faults, leaders[rand.N(len(leaders))])
				}
			}
		})
	}
	r.began = time.Now()
	for _, s := range r.plan.steps {
		if sleep.For(r.faults, s.at-time.Since(r.began)) {
			wg.Go(func() { r.execute(s) })
		}
	}
	sleep.For(r.faults, r.plan.length-time.Since(r.began))
	r.log.Info("healing all faults")
	r.heal()
	wg.Wait()
	r.network.pending.Wait()
}

// await polls a condition, and reports whether it came true before the round failed.
func (r *raftFaultRun) await(what string, cond func() bool) bool {
	const limit = time.Minute
	for end := time.Now().Add(limit); r.ctx.Err() == nil && !cond(); sleep.For(r.ctx, 20*time.Millisecond) {
		if time.Now().After(end) {
			r.violated("liveness: not within %v: %s\n%s", limit, what, r.describeNodes())
		}
	}
	return r.ctx.Err() == nil
}

// checkRecovery requires that, without faults, every node becomes a voter, can lead, and ends with
// the same state.
func (r *raftFaultRun) checkRecovery() {
	r.await("the cluster serves again", func() bool {
		lead := r.leader()
		return lead != nil && r.clients.propose(r.ctx, lead)
	})
	r.await("every node is a voter", r.addAllNodes)
	for _, fn := range r.nodes {
		r.await(fn.cfg.NodeID+" leads and commits", func() bool {
			if lead := r.leader(); lead != nil {
				_ = lead.HandOver(r.ctx, fn.cfg.NodeID) // refused until the node has caught up
			}
			return r.clients.propose(r.ctx, fn.process.Load())
		})
	}
	if !r.await("all nodes are ready, with equal tables and configurations", r.converged) {
		return
	}
	for _, fn := range r.nodes {
		r.inspectNode(fn, func(n *Node) {
			r.check.inspect(n)
			r.check.inspectLog(n, n.replica.Raft().LastIndex())
			r.check.inspectSnapshots(n)
			r.check.inspectTable(n)
			r.clients.checkHolders(n)
		})
	}
}

// addAllNodes adds the nodes that are not members, and reports whether all are voters. Promotion
// and the replacement of wiped servers must happen without an operator.
func (r *raftFaultRun) addAllNodes() bool {
	lead := r.leader()
	if lead == nil {
		return false
	}
	suffrage, voters, wiped := r.members(lead)
	for _, fn := range r.nodes {
		if _, member := suffrage[fn]; !member {
			_ = lead.AddMember(r.ctx, fn.cfg.NodeID, fn.cfg.PeerAddr) // the next call retries
		}
	}
	return voters == len(r.nodes) && !wiped
}

func (r *raftFaultRun) converged() bool {
	states := map[string]bool{}
	for _, fn := range r.nodes {
		p := fn.process.Load()
		if p.Ready() != nil {
			return false
		}
		rf := p.replica.Raft()
		states[fmt.Sprint(rf.LastIndex(), p.Table().Hash(), serverList(rf.GetConfiguration().Configuration()))] = true
	}
	return len(states) == 1
}

func (r *raftFaultRun) describeNodes() string {
	var b strings.Builder
	for _, fn := range r.nodes {
		if p := fn.process.Load(); p != nil {
			s := p.replica.Raft().Stats()
			fmt.Fprintf(&b, "%s: %s in term %s, snapshot %s, last entry %s of term %s, commit %s, applied %s, ready: %v, %v\n",
				p.id.Self, s["state"], s["term"], s["last_snapshot_index"], s["last_log_index"], s["last_log_term"], s["commit_index"],
				s["applied_index"], p.Ready(), serverList(p.replica.Raft().GetConfiguration().Configuration()))
		}
	}
	return b.String()
}

// report logs the coverage and, if the round failed, what is needed to analyze and repeat it.
func (r *raftFaultRun) report() {
	r.t.Log(r.covered)
	if r.t.Failed() {
		r.violated("a node did not stop cleanly")
	}
	v := r.violation.Load()
	if v == nil {
		return
	}
	r.lines.mu.Lock()
	log := r.lines.buf.String()
	r.lines.mu.Unlock()
	path := filepath.Join(r.t.ArtifactDir(), "nodes.log")
	if err := os.WriteFile(path, []byte(log), 0o644); err != nil {
		r.t.Error(err)
	}
	before, _, _ := strings.Cut(log, violationMark)
	lines := slices.DeleteFunc(strings.Split(before, "\n"), func(line string) bool {
		return strings.Contains(line, string(unreachableAddr)) || strings.Contains(line, string(stepMembership))
	})
	r.t.Errorf("after %v: %s\n\n%v\n%s\nlast log lines (-artifacts keeps all of them in %s):\n%s",
		v.at.Sub(r.began).Round(time.Millisecond), v.text,
		r.plan, r.plan.schedule(v.at.Sub(r.began)), path, strings.Join(lines[max(len(lines)-80, 0):len(lines)-1], "\n"))
}

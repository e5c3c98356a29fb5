package cluster

// The parts that decide about leadership, each without a node.

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/audience"
	"github.com/holdfast-lock/holdfast/cluster/internal/health"
	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/fsm"
)

// fakeLeader is the raftView and leaderTransport of the leader of three voters.
type fakeLeader struct {
	raftView
	match     uint64
	abstained bool
	ended     chan struct{}
}

func (f *fakeLeader) state() raft.RaftState {
	select {
	case <-f.ended:
		return raft.Follower
	default:
		return raft.Leader
	}
}

func (f *fakeLeader) term() uint64                            { return 1 }
func (f *fakeLeader) deposed(uint64) bool                     { return f.state() != raft.Leader }
func (f *fakeLeader) voters() int                             { return 3 }
func (f *fakeLeader) lastIndex() uint64                       { return 1 }
func (f *fakeLeader) MatchIndex(raft.ServerID, uint64) uint64 { return f.match }
func (f *fakeLeader) Abstain(time.Duration)                   { f.abstained = true }
func (f *fakeLeader) StepDown(uint64)                         { close(f.ended) }

// fakeHost counts the proposals, and answers none.
type fakeHost struct {
	termHost
	proposals int
}

func (*fakeHost) elected(uint64)                            {}
func (*fakeHost) stopServing()                              {}
func (*fakeHost) hasFailed() bool                           { return false }
func (h *fakeHost) propose([]byte, func(fsm.Result, error)) { h.proposals++ }

// A Takeover retry belongs to its term. If it were appended after a later term's Takeover, it would end
// the epoch in which clients are being served.
func TestTakeoverEndsWithItsTerm(t *testing.T) {
	host, cfg := &fakeHost{}, &Config{NodeID: "n1", AdvertiseClientAddr: "n1:7420"}
	l := newLeadership(t.Context(), cfg, slog.New(slog.DiscardHandler), &fakeLeader{}, host)
	failure := takeoverResult{term: l.term, err: fsm.ErrNotExecuted}
	l.handleTakeoverResult(failure)
	if l.retry == nil {
		t.Fatal("the takeover is not retried in its own term")
	}
	l.handleNotify(true) // lost and regained
	l.handleTakeoverResult(failure)
	if l.retry != nil || host.proposals != 1 {
		t.Fatalf("%d takeovers in the next term; a retry is due: %v", host.proposals, l.retry != nil)
	}
}

// healthyLink leads to a voter that has just answered, and that reaches the third one.
func healthyLink(node string) link {
	state := quorum.State{Links: map[string]quorum.Link{"third": {}}}
	return link{Server: raft.Server{ID: raft.ServerID(node)}, node: node, answered: time.Now(), reports: true, state: state}
}

func TestStepDownEndsTheTermWhateverFails(t *testing.T) {
	cfg := DefaultConfig()
	cfg.fillDerived()
	hang := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
	for name, tc := range map[string]struct {
		timeoutNow             func(context.Context) error // nil deposes the leader
		linkBroken, busy, lags bool
		drain, within          time.Duration
		transferred            bool
	}{
		"nothing fails":         {drain: time.Second, transferred: true},
		"pings fail":            {linkBroken: true, drain: time.Second},
		"another transfer runs": {busy: true},
		"the successor lags":    {lags: true, drain: time.Second, within: time.Second},
		"TimeoutNow fails":      {timeoutNow: func(context.Context) error { return errLost }},
		"TimeoutNow is lost":    {timeoutNow: hang, within: 3 * cfg.ElectionTimeout},
		"no election follows":   {timeoutNow: func(context.Context) error { return nil }, within: cfg.PeerTimeout + cfg.ElectionTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			leader, to := &fakeLeader{match: 1, ended: make(chan struct{})}, healthyLink("n2")
			tr := &transfers{
				successors: &successors{
					raft: leader, reachable: func(raft.ServerID) bool { return true },
				},
				spawn: func(f func()) bool { go f(); return true },
				cfg:   &cfg, log: slog.New(slog.DiscardHandler), peers: leader, appends: &appendGate{}, running: make(chan struct{}, 1),
				links: func() []link { return []link{to, healthyLink("n3")} }, noticeLoss: func() {},
				timeoutNow: func(raft.Server) error {
					if tc.timeoutNow != nil {
						return tc.timeoutNow(t.Context())
					}
					close(leader.ended)
					return nil
				},
			}
			switch {
			case tc.linkBroken:
				to.answered = time.Time{}
			case tc.busy:
				tr.tryBegin()
			case tc.lags:
				leader.match = 0
			}
			began := time.Now()
			transferred := tr.stepDown(t.Context(), 1, to.Server, tc.drain)
			if took := time.Since(began); !leader.deposed(1) || took > tc.within+prompt {
				t.Errorf("%s: %v after %v", name, leader.state(), took)
			}
			if transferred != tc.transferred || leader.abstained == transferred {
				t.Errorf("%s: transferred: %v, abstained: %v", name, transferred, leader.abstained)
			}
		})
	}
}

func TestProgressWatch(t *testing.T) {
	type fault func(*leaderSample, *followerSample)
	var (
		stalled     fault = func(s *leaderSample, _ *followerSample) { s.lastIndex++ }
		hungDisk    fault = func(s *leaderSample, _ *followerSample) { s.appending, s.fsync = true, time.Second }
		othersHang  fault = func(_ *leaderSample, f *followerSample) { f.state.Fsync = time.Second }
		othersPause fault = func(_ *leaderSample, f *followerSample) { f.state.Pause = time.Minute }
		noPings     fault = func(_ *leaderSample, f *followerSample) { f.answered = f.answered.Add(-time.Minute) }
		deserted    fault = func(s *leaderSample, f *followerSample) { s.locks, f.stranded = 1, audience.Stranded{1: time.Second} }
	)
	for name, tc := range map[string]struct {
		faults       []fault
		onlyHungDisk bool
		want         string
	}{
		"idle":                           {want: "stays"},
		"stalled":                        {faults: []fault{stalled}, want: "committed nothing"},
		"stalled like the others before": {faults: []fault{stalled, othersPause}, want: "stays"},
		"a hung disk overrides pauses":   {faults: []fault{hungDisk, othersPause}, want: "committed nothing"},
		"all disks hang":                 {faults: []fault{hungDisk, othersHang}, want: "stays"},
		"cut off":                        {faults: []fault{noPings}, want: "reached no quorum"},
		"deserted":                       {faults: []fault{deserted}, want: "was unreachable"},
		"turned off":                     {faults: []fault{stalled, noPings}, onlyHungDisk: true, want: "stays"},
		"turned off, but the disk hangs": {faults: []fault{hungDisk}, onlyHungDisk: true, want: "committed nothing"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, f := leaderSample{}, followerSample{link: healthyLink("n2"), reachable: true}
			for _, inject := range tc.faults {
				inject(&s, &f)
			}
			s.followers = []followerSample{f, f}
			w, got := progressWatch{node: "n1", onlyHungDisk: tc.onlyHungDisk, clients: &audience.Tracker{}}, "stays"
			for range maxStall / health.StallStep {
				if v := w.step(s); v != nil {
					got = v.reason
				}
			}
			if !strings.HasPrefix(got, tc.want) {
				t.Errorf("%s: the leader %s, want %q", name, got, tc.want)
			}
		})
	}
}

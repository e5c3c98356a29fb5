package transport

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

// However long a peer is unreachable, raft sees one failed AppendEntries and so does not back off.
func TestOutageCountsAsOneFailure(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		node := &fakeNode{}
		leads := &node.leads
		leads.Store(true)
		gone := errors.New("connection refused")
		done := make(chan struct{})
		p := node.transport(nil, done)
		call := func() <-chan time.Duration {
			took, start := make(chan time.Duration, 1), time.Now()
			go func() {
				if err := p.holdUntilReachable("a", gone); !errors.Is(err, gone) {
					t.Error(err)
				}
				took <- time.Since(start)
			}()
			return took
		}
		if d := <-call(); d != 0 {
			t.Errorf("a failure while heartbeats are answered takes %v", d)
		}
		p.setReachable("b", false)
		if d := <-call(); d != 0 {
			t.Errorf("a failure while another peer is unreachable takes %v", d)
		}
		for name, end := range map[string]func(){
			"the peer is back": func() { p.setReachable("a", true) },
			"the node stops":   func() { close(done); done = nil },
			"another leads":    func() { leads.Store(false) },
		} {
			p.setReachable("a", false)
			leads.Store(true)
			if name != "the node stops" && done == nil {
				p.done = make(chan struct{})
			}
			took := call()
			time.Sleep(time.Hour)
			p.setReachable("a", false)
			end()
			if d := <-took; d < time.Hour || d > time.Hour+p.interval {
				t.Errorf("%s after an hour: the call took %v", name, d)
			}
			p.setReachable("a", true)
		}
	})
}

// A vote request is retried once per stale pooled connection, but not if the peer is slow.
func TestRetryStaleConns(t *testing.T) {
	t.Parallel()
	p := new(fakeNode).transport(nil, nil)
	p.interval = time.Minute
	asked := 0
	if err := p.retryStaleConns(func() error {
		if asked++; asked <= pooledConns {
			return io.EOF
		}
		return nil
	}); err != nil || asked != pooledConns+1 {
		t.Errorf("asked %d times: %v", asked, err)
	}
	p.interval, asked = 0, 0 // everything takes longer
	if err := p.retryStaleConns(func() error { asked++; return io.EOF }); err == nil || asked != 1 {
		t.Errorf("asked %d times: %v", asked, err)
	}
}

// What a leader read of its log after it was deposed is never sent.
func TestDeposedLeaderSendsNoLog(t *testing.T) {
	t.Parallel()
	p := (&fakeNode{term: 8}).transport(nil, nil)
	if err := p.AppendEntries("a", "a", &raft.AppendEntriesRequest{Term: 7, PrevLogEntry: 1}, nil); !errors.Is(err, errDeposed) {
		t.Error(err)
	}
	if err := p.InstallSnapshot("a", "a", &raft.InstallSnapshotRequest{Term: 7}, nil, nil); !errors.Is(err, errDeposed) {
		t.Error(err)
	}
}

// changingLog is the log of a node whose term becomes nextTerm while ExtendBatch reads one more entry.
type changingLog struct {
	*fakeNode
	nextTerm uint64
}

func (l changingLog) ExtendBatch(batch []*raft.Log, _ int) []*raft.Log {
	l.term = l.nextTerm
	return append(batch, &raft.Log{Index: batch[len(batch)-1].Index + 1, Term: l.term})
}

// A leader that is deposed while it extends a batch may have read its successor's entries. It must not send them.
func TestTermIsCheckedAfterTheBatchIsExtended(t *testing.T) {
	t.Parallel()
	for nextTerm, want := range map[uint64]error{7: nil, 8: errDeposed} {
		node := &fakeNode{term: 7}
		p := node.transport(nil, nil)
		p.log = changingLog{node, nextTerm}
		sent := false
		p.appends.network = senderFunc(func(*raft.AppendEntriesResponse) error {
			sent = true
			return nil
		})

		req := appendRequest(0, 1, 0)
		err := p.AppendEntries("a", "a", req, new(raft.AppendEntriesResponse))
		if len(req.Entries) != 2 {
			t.Fatalf("the batch was not extended: it has %d entries", len(req.Entries))
		}
		if !errors.Is(err, want) || sent != (want == nil) {
			t.Errorf("a request of term 7 with an entry of term %d: sent %v, error %v", nextTerm, sent, err)
		}
	}
}

// Batches to a peer on a slow link shrink until they arrive, and then grow again.
func TestBatchLimitAdaptsToTheLink(t *testing.T) {
	t.Parallel()
	p := new(fakeNode).transport(nil, nil)
	for _, c := range []struct {
		err  error
		cut  bool
		want int
	}{
		{errDeposed, false, MaxBatchBytes / 2}, {errDeposed, true, MaxBatchBytes / 4}, {nil, false, MaxBatchBytes / 4},
		{nil, true, MaxBatchBytes / 2}, {nil, true, MaxBatchBytes}, {nil, true, MaxBatchBytes},
	} {
		if p.adaptBatchLimit("n2", 3, c.cut, 0, c.err); p.batchLimit("n2") != c.want || p.batchLimit("n3") != MaxBatchBytes {
			t.Errorf("after %v: %d, want %d", c.err, p.batchLimit("n2"), c.want)
		}
	}
	for range 20 {
		p.adaptBatchLimit("n2", 3, true, 0, errDeposed)
	}
	if got := p.batchLimit("n2"); got != minBatchBytes {
		t.Errorf("at least %d", got)
	}
}

func TestHedgingFollowsTheConnectionLimit(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s, node := newTestStream(t, n1, "test", serverid.ClusterID{}), &fakeNode{}
		s.cfg.MaxConns = 16
		trans := New(s.Stream, Timeouts{Heartbeat: time.Second, RPC: time.Second}, node, node)
		defer trans.Close()
		if got := trans.heartbeater.maxInFlight(); got != 1 {
			t.Errorf("%d heartbeats in flight per peer with 16 connections for 9 members", got)
		}
	})
}

package failover

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func toN2() transfer { return transfer{term: firstTerm, to: server("n2"), drain: time.Second} }

func stuckToN2() transfer { return transfer{term: firstTerm, to: server("n2"), stuck: true} }

func TestStepDownEndsTheTermWhateverFails(t *testing.T) {
	endsAfter := func(t *testing.T, n *fakeNode, transfers *Transfers, want time.Duration) {
		t.Helper()
		began := time.Now()
		transferred := transfers.stepDown(t.Context(), toN2())
		n.expect(t, "step down")
		if took := time.Since(began); took != want {
			t.Errorf("took %v, want %v", took, want)
		}
		if transferred || n.appendsPaused {
			t.Errorf("transferred: %v, appends paused: %v", transferred, n.appendsPaused)
		}
	}
	simulate(t, "pings fail", func(t *testing.T, n *fakeNode) {
		n.n2.noPings = true
		endsAfter(t, n, NewTransfers(n.env), 0)
	})
	simulate(t, "another transfer runs", func(t *testing.T, n *fakeNode) {
		transfers := NewTransfers(n.env)
		transfers.tryBegin()
		endsAfter(t, n, transfers, time.Second)
	})
	simulate(t, "the successor lags", func(t *testing.T, n *fakeNode) {
		n.n2.answer.LastIndex--
		endsAfter(t, n, NewTransfers(n.env), time.Second)
	})
	simulate(t, "an entry stays in flight", func(t *testing.T, n *fakeNode) {
		n.inFlight = true
		endsAfter(t, n, NewTransfers(n.env), time.Second)
	})
	simulate(t, "TimeoutNow fails", func(t *testing.T, n *fakeNode) {
		n.env.TimeoutNow = func(raft.Server) error { return io.EOF }
		endsAfter(t, n, NewTransfers(n.env), 0)
	})
	simulate(t, "TimeoutNow is lost", func(t *testing.T, n *fakeNode) {
		n.env.TimeoutNow = func(raft.Server) error {
			<-t.Context().Done()
			return io.EOF
		}
		endsAfter(t, n, NewTransfers(n.env), 3*electionTimeout)
	})
	simulate(t, "no election follows", func(t *testing.T, n *fakeNode) {
		n.env.TimeoutNow = func(raft.Server) error { return nil }
		endsAfter(t, n, NewTransfers(n.env), peerTimeout+electionTimeout)
	})
}

func TestStuckLeaderWaitsForNoEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		n.inFlight = true
		n.n2.answer.LastIndex--
		newHandovers(n).ForProgress(t.Context(), firstTerm, stalledVerdict(n))
		n.expect(t, "elect n2")
	})
}

func TestToNode(t *testing.T) {
	simulate(t, "tries the next target", func(t *testing.T, n *fakeNode) {
		n.n2.answer.LastIndex--
		err := NewTransfers(n.env).ToNode(t.Context(), "")
		if err != nil {
			t.Error(err)
		}
		n.expect(t, "elect n3")
	})
	simulate(t, "keeps the leadership if the named node lags", func(t *testing.T, n *fakeNode) {
		n.n2.answer.LastIndex -= 500
		err := NewTransfers(n.env).ToNode(t.Context(), "n2")
		const want = "n2 is lagging: it answers, but its log is 500 entries behind"
		if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), want) {
			t.Errorf("error: %v", err)
		}
		n.expect(t)
	})
}

func TestRuleResign(t *testing.T) {
	simulate(t, "fires, and only on a leader", func(t *testing.T, n *fakeNode) {
		transfers := NewTransfers(n.env)
		transfers.resign(t.Context(), "test")
		n.expect(t, "elect n2")
		n.n2.noHeartbeats = true
		n.n3.noHeartbeats = true
		transfers.resign(t.Context(), "test")
		n.expect(t)
	})
	simulate(t, "begins a new epoch until another voter can win", func(t *testing.T, n *fakeNode) {
		n.n2.noHeartbeats = true
		n.n3.answer.LastIndex--
		transfers := NewTransfers(n.env)
		transfers.resign(t.Context(), "test")
		n.expect(t, "new epoch")
		n.n3.answer.LastIndex++
		transfers.resign(t.Context(), "test")
		n.expect(t, "elect n3")
	})
	simulate(t, "queues one request during another, and then resets", func(t *testing.T, n *fakeNode) {
		n.n2 = nil
		n.n3 = nil
		proceed := make(chan struct{})
		n.env.NewEpoch = func() {
			<-proceed
			n.record("new epoch")
		}
		transfers := NewTransfers(n.env)
		go transfers.Run(t.Context())
		for range 3 {
			transfers.Resign("test")
			synctest.Wait()
		}
		close(proceed)
		synctest.Wait()
		n.expect(t, "new epoch", "new epoch")
	})
}

// The test of the same name in package transport shows that an abstention ends.
func TestRuleAbstain(t *testing.T) {
	for name, tc := range map[string]struct {
		transfer      transfer
		fails, n3Gone bool
		want          time.Duration
	}{
		"after a failed transfer":      {transfer: toN2(), fails: true, want: 4 * time.Second},
		"when stuck":                   {transfer: stuckToN2(), want: 4 * time.Second},
		"when stuck, even if needed":   {transfer: stuckToN2(), fails: true, n3Gone: true, want: 4 * time.Second},
		"not after a transfer":         {transfer: toN2()},
		"not if no other node may win": {transfer: toN2(), fails: true, n3Gone: true},
	} {
		simulate(t, name, func(t *testing.T, n *fakeNode) {
			n.n2.noPings = tc.fails
			n.n3.noHeartbeats = tc.n3Gone
			NewTransfers(n.env).stepDown(t.Context(), tc.transfer)
			if n.abstainFor != tc.want {
				t.Errorf("abstains for %v, want %v", n.abstainFor, tc.want)
			}
		})
	}
}

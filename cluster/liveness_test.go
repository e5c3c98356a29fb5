package cluster

import (
	"bytes"
	"context"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// blockingTransport delivers a test's RPCs to raft along with those of the peers.
type blockingTransport struct {
	*transport.Transport
	ctx  context.Context
	rpcs chan raft.RPC
}

func (b blockingTransport) Consumer() <-chan raft.RPC {
	in := b.Transport.Consumer()
	go func() {
		for {
			select {
			case rpc := <-in:
				select {
				case b.rpcs <- rpc:
				case <-b.ctx.Done():
				}
			case <-b.ctx.Done():
				return
			}
		}
	}()
	return b.rpcs
}

// blockable prepares the nodes of c, which must not have started, and returns a function that
// blocks the main loop of one: the loop cannot deliver its response to an RPC until unblock is
// called or the test ends.
func blockable(c *testCluster) (block func(*testNode) (unblock func())) {
	rpcs := map[*testNode]chan raft.RPC{}
	for _, tn := range c.nodes {
		in := make(chan raft.RPC)
		rpcs[tn] = in
		tn.opt.trans = func(p *transport.Transport) raft.Transport { return blockingTransport{p, c.t.Context(), in} }
	}
	return func(tn *testNode) func() {
		response := make(chan raft.RPCResponse)
		rpcs[tn] <- raft.RPC{Command: "not a raft command", RespChan: response}
		unblock := sync.OnceFunc(func() { <-response })
		c.t.Cleanup(unblock)
		return unblock
	}
}

// staysLive fails if the node reports a stuck main loop before stop is closed.
func (tn *testNode) staysLive(stop <-chan struct{}) {
	tn.t.Helper()
	<-stop
	if err := tn.n.Liveness(); err != nil || tn.lines.has("main loop is stuck") {
		tn.t.Errorf("%s was reported as not live (now: %v)", tn.cfg.NodeID, err)
	}
}

// pastStallLimit returns a context that ends when a stuck main loop would have been reported.
func (tn *testNode) pastStallLimit() context.Context {
	ctx, cancel := context.WithTimeout(tn.t.Context(), tn.n.watchdog.StallLimit()*3/2)
	tn.t.Cleanup(cancel)
	return ctx
}

// repeat calls f every few milliseconds until ctx ends.
func repeat(ctx context.Context, f func()) {
	for ctx.Err() == nil {
		f()
		time.Sleep(10 * time.Millisecond)
	}
}

func TestLivenessNoticesAStuckMainLoop(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		block := blockable(c)
		c.start().grant("a")
		leader, follower := c.leader(), c.follower()
		// Replication goroutines go on reading the log while the leader's main loop is stuck.
		ctx, stop := context.WithCancel(t.Context())
		var replication sync.WaitGroup
		defer replication.Wait()
		defer stop()
		replication.Go(func() { repeat(ctx, func() { _ = leader.n.store.Log.GetLog(uncachedIndex, new(raft.Log)) }) })

		nodes, unblock := []*testNode{leader, follower}, []func(){block(leader), block(follower)}
		for _, tn := range nodes {
			within(t, time.Minute, tn.cfg.NodeID+" to report its main loop", func() bool {
				err := tn.n.Liveness()
				return err != nil && strings.Contains(err.Error(), "raft's main loop")
			})
		}
		for i, tn := range nodes {
			unblock[i]()
			eventually(t, tn.cfg.NodeID+" to be live again", func() bool { return tn.n.Liveness() == nil })
		}
	})
}

func TestLivenessNeedsNoQuorum(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		for _, tn := range c.nodes[1:] {
			tn.kill()
		}
		candidate, forming := c.nodes[0], newCluster(t, 3).nodes[0].start()
		eventually(t, "a candidate", func() bool { return candidate.n.Status().Role == RoleCandidate })
		stop := candidate.pastStallLimit().Done()
		candidate.staysLive(stop)
		forming.staysLive(stop)
		if s := forming.n.Status(); s.Term != 0 || s.LastIndex != 0 {
			t.Errorf("the liveness probe bootstrapped a node: %+v", s)
		}
	})
}

// throttled is a reader that pauses before each read until ctx ends, and then fails.
type throttled struct {
	io.Reader
	ctx   context.Context
	pause time.Duration
}

func (r throttled) Read(b []byte) (int, error) {
	select {
	case <-time.After(r.pause):
		return r.Reader.Read(b)
	case <-r.ctx.Done():
		return 0, r.ctx.Err()
	}
}

// The main loop reads a snapshot to its end even if it rejects it, and writes nothing then.
func TestLivenessDuringASlowSnapshotTransfer(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		leader, ctx := c.leader(), c.leader().pastStallLimit()
		const size = 1 << 30
		term := leader.n.Status().Term
		terms := []uint64{term - 1, term} // rejected and accepted
		var transfers sync.WaitGroup
		defer transfers.Wait()
		for _, tn := range c.nodes {
			if tn == leader {
				continue
			}
			eventually(t, "the first entry to arrive", func() bool { return tn.n.Status().LastIndex > 0 })
			self, peer := leader.n.id.Self, tn.n.id.Self
			req := raft.InstallSnapshotRequest{
				RPCHeader:       raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(self.ID()), Addr: []byte(self.At(leader.n.addr))},
				SnapshotVersion: raft.SnapshotVersionMax, Configuration: raft.EncodeConfiguration(raft.Configuration{}),
				Term: terms[0], LastLogIndex: 1 << 20, LastLogTerm: 1, Size: size,
			}
			terms = terms[1:]
			transfers.Go(func() {
				data := throttled{zeroReader{}, ctx, 200 * time.Millisecond}
				err := leader.n.transport.NetworkTransport.InstallSnapshot(peer.ID(), peer.At(tn.n.addr), &req, new(raft.InstallSnapshotResponse), data)
				if ctx.Err() == nil {
					t.Errorf("the transfer to %s ended early: %v", tn.cfg.NodeID, err)
				}
			})
		}
		for _, tn := range c.nodes {
			tn.staysLive(ctx.Done())
		}
	})
}

// uncachedIndex is beyond every log, so reading it always reaches the store.
const uncachedIndex = 1 << 40

type zeroReader struct{}

func (zeroReader) Read(b []byte) (int, error) { clear(b); return len(b), nil }

// Each case does one kind of work that the main loop can wait for, while the loop does not answer.
func TestLivenessWhileTheMainLoopWaitsForWork(t *testing.T) {
	t.Parallel()
	var hooks sync.Map // *testNode -> *armed
	slowCall := func(op storage.Op) func(context.Context, *testNode) {
		return func(ctx context.Context, tn *testNode) {
			hook, _ := hooks.Load(tn)
			hook.(*armed).arm(func(got storage.Op, _ uint64, after bool) error {
				if got == op && !after {
					<-ctx.Done()
				}
				return nil
			})
			snaps := tn.n.store.Snapshots
			sink, err := snaps.Create(raft.SnapshotVersionMax, 1, 1, raft.Configuration{}, 1, tn.n.outbound)
			if err == nil {
				err = sink.Close()
			}
			if err != nil {
				tn.t.Fatal(err)
			}
			_, data, err := snaps.Open(sink.ID())
			if err != nil {
				tn.t.Fatal(err)
			}
			_ = data.Close()
		}
	}
	for name, work := range map[string]func(context.Context, *testNode){
		"syncing a snapshot":   slowCall(storage.OpFinishSnapshot),
		"verifying a snapshot": slowCall(storage.OpOpenSnapshot),
		"restoring a snapshot": func(ctx context.Context, tn *testNode) {
			var snapshot bytes.Buffer
			frozen := tn.n.table.Freeze()
			defer frozen.Release()
			if err := frozen.Persist(&snapshot); err != nil {
				tn.t.Error(err)
			}
			_ = tn.n.replica.Applier().BatchingFSM.Restore(io.NopCloser(throttled{iotest.OneByteReader(&snapshot), ctx, time.Second}))
		},
		"reading the log": func(ctx context.Context, tn *testNode) {
			repeat(ctx, func() { _ = tn.n.store.Log.GetLog(uncachedIndex, new(raft.Log)) })
		},
		"applying entries": func(ctx context.Context, tn *testNode) {
			repeat(ctx, func() { tn.n.replica.Applier().ApplyBatch([]*raft.Log{{Type: raft.LogBarrier}}) })
		},
	} {
		simulateSub(t, name, func(t *testing.T) {
			c := newCluster(t, 3)
			block := blockable(c)
			tn, hook := c.nodes[0], &armed{}
			hooks.Store(tn, hook)
			tn.opt.hook = hook.call
			block(tn.start())
			ctx := tn.pastStallLimit()
			work(ctx, tn)
			tn.staysLive(ctx.Done())
		})
	}
}

package transport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

func (s *Stream) openConns() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

func TestClosingAPoolFailsNoRPC(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		peer := newTestStream(t, n1, "test", serverid.ClusterID{})
		peer.Start()
		receiver := raft.NewNetworkTransport(peer, 0, time.Minute, peer)
		defer receiver.Close()
		server := raft.Server{ID: n1.ID(), Address: n1.At(peer.cfg.Addr)}

		s := newTestStream(t, n2, "test", serverid.ClusterID{})
		tr := New(s.Stream, Timeouts{Heartbeat: defaultHeartbeatTimeout, RPC: time.Minute}, &fakeNode{}, &fakeNode{})
		defer tr.Close()

		// send starts an RPC, and returns the function that answers it. AppendEntries is not retried, unlike a vote.
		send := func() (answer func()) {
			result := make(chan error)
			go func() {
				result <- tr.pools.AppendEntries(server.ID, server.Address, &raft.AppendEntriesRequest{}, &raft.AppendEntriesResponse{})
			}()
			rpc := <-receiver.Consumer()
			return func() {
				rpc.Respond(&raft.AppendEntriesResponse{}, nil)
				if err := <-result; err != nil {
					t.Errorf("the RPC failed: %v", err)
				}
			}
		}
		want := func(conns int, when string) {
			t.Helper()
			synctest.Wait()
			if got := s.openConns(); got != conns {
				t.Errorf("%d connections %s, want %d", got, when, conns)
			}
		}

		answer := send()
		send()()
		tr.KeepConnsTo([]raft.Server{server})
		want(2, "to a member")
		tr.KeepConnsTo(nil)
		want(1, "with an RPC in flight to a former member")
		answer()
		want(0, "after that RPC")

		send()()
		want(1, "after a later RPC")
		tr.KeepConnsTo([]raft.Server{{ID: server.ID, Address: n1.At("elsewhere:7421")}})
		want(0, "to the old address of a member")
	})
}

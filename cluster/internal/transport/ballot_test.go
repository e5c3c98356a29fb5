package transport

import (
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

// The rules are named in package failover.

// candidate is the transport of the voter "b", which campaigns against "a" and "c". All of its RPCs time out.
type candidate struct {
	*Transport
	node  *fakeNode
	peers *silentPeers
}

// silentPeers is a raft.StreamLayer that counts its dials.
type silentPeers struct {
	net.Listener
	dials int
}

func (p *silentPeers) Dial(_ raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	p.dials++
	time.Sleep(timeout)
	return nil, os.ErrDeadlineExceeded
}

func campaign(t *testing.T, test func(*testing.T, candidate)) {
	bubble.Run(t, func(t *testing.T) {
		node := &fakeNode{term: 1, candidate: true}
		peers := &silentPeers{Listener: bubble.Listen(t)}
		network := raft.NewNetworkTransport(peers, 0, time.Second, io.Discard)
		defer network.Close()
		test(t, candidate{node.transport(network, t.Context().Done()), node, peers})
	})
}

func (c candidate) beginRound() *raft.RequestPreVoteRequest {
	req := &raft.RequestPreVoteRequest{RPCHeader: raft.RPCHeader{ID: []byte("b")}, Term: 2}
	c.ballot.beginPreVote(req)
	return req
}

func (c candidate) sendsPreVote() bool {
	c.peers.dials = 0
	_ = c.RequestPreVote("a", "a", &raft.RequestPreVoteRequest{Term: 2}, &raft.RequestPreVoteResponse{})
	return c.peers.dials > 0
}

func TestRuleYield(t *testing.T) {
	campaign(t, func(t *testing.T, c candidate) {
		round := c.beginRound()
		if !c.ballot.admitRival("a") || c.ballot.countPreVote("a", round) {
			t.Error("the node did not yield to a lower ID")
		}
		round = c.beginRound()
		if !c.ballot.admitRival("c") || !c.ballot.countPreVote("c", round) {
			t.Error("the node yielded its next round, to a higher ID")
		}
		if c.ballot.admitRival("a") {
			t.Error("the node yielded although it has a quorum")
		}
		c.ballot.countVote("c", 2, false)
		if !c.ballot.admitRival("a") {
			t.Error("a lost election still keeps rivals out")
		}
	})
}

func TestRuleSuspend(t *testing.T) {
	campaign(t, func(t *testing.T, c candidate) {
		expect := func(after string, want bool) {
			t.Helper()
			if c.node.suspended != want {
				t.Errorf("after %s: suspended: %v", after, c.node.suspended)
			}
		}
		c.ballot.countPreVote("c", c.beginRound())
		expect("winning the pre-vote", true)
		c.ballot.countVote("a", 2, false)
		expect("the denial of an unwilling voter", true)
		c.ballot.countVote("c", 2, false)
		expect("losing the election", false)

		c.ballot.countPreVote("c", c.beginRound())
		c.EndCandidacy()
		expect("winning the next pre-vote", true)
		c.node.candidate = false
		c.EndCandidacy()
		expect("the candidacy", false)
	})
}

func TestRuleAbstain(t *testing.T) {
	campaign(t, func(t *testing.T, c candidate) {
		c.Abstain(time.Second)
		if c.sendsPreVote() || !c.ballot.admitRival("a") {
			t.Error("the node must vote, and not campaign")
		}
		time.Sleep(time.Second)
		if !c.sendsPreVote() {
			t.Error("the abstention has not ended")
		}
	})
}

func TestRuleSupport(t *testing.T) {
	campaign(t, func(t *testing.T, c candidate) {
		c.node.voteTime = time.Second
		vote := func(granted bool) {
			go c.deliver(raft.RPC{Command: &raft.RequestVoteRequest{}})
			rpc := <-c.incoming
			rpc.Respond(&raft.RequestVoteResponse{Granted: granted}, nil)
			synctest.Wait()
		}
		vote(true)
		if c.ballot.admitRival("a") || c.sendsPreVote() {
			t.Error("the node joins another election while its candidate saves its vote")
		}
		time.Sleep(time.Second)
		vote(false)
		if !c.ballot.admitRival("a") || !c.sendsPreVote() {
			t.Error("the support has not ended")
		}
	})
}

func TestRuleAskAgain(t *testing.T) {
	campaign(t, func(t *testing.T, c candidate) {
		asks := func(voter raft.ServerID, want int) {
			t.Helper()
			c.peers.dials = 0
			_ = c.RequestVote(voter, "voter", &raft.RequestVoteRequest{Term: 2}, &raft.RequestVoteResponse{})
			if c.peers.dials != want {
				t.Errorf("%s was asked %d times, want %d", voter, c.peers.dials, want)
			}
		}
		c.ballot.countPreVote("c", c.beginRound())
		asks("a", 1) // it has not granted the pre-vote
		asks("c", 2)
		asks("c", 1) // the election is lost
	})
}

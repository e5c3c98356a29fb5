package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// ballot tracks this node's candidacy, so that an election gets the time that its fsyncs take.
//
// Raft has one timeout for the pre-vote, which needs no disk and should be repeated soon, and for the vote, which
// waits for four fsyncs on the candidate and four on each voter. The ballot is open from when a quorum has granted the
// pre-vote until those voters have answered without electing this node. Meanwhile the election timeout is suspended,
// and the node grants no pre-vote, which would start a rival's election.
//
// All of this only denies pre-votes or moves a timer, so it cannot affect safety. Package failover lists the rules.
type ballot struct {
	state RaftState

	mu sync.Mutex
	// round identifies the latest round of pre-votes, because raft passes the same pointer for every peer. It is nil
	// if the latest election had no pre-vote.
	round        *raft.RequestPreVoteRequest
	term         uint64                 // that the node campaigns for
	willing      map[raft.ServerID]bool // the peers that granted the pre-vote; see skippedPreVote
	answers      map[raft.ServerID]bool // by peer, whether it granted its vote
	yielded      bool                   // the round was given up for a rival's
	open         bool                   // votes are due, and the election timeout is suspended
	abstainUntil time.Time              // see Transport.Abstain
	supportUntil time.Time              // see support
}

// skippedPreVote reports whether the election began without a pre-vote, as it does after TimeoutNow. It requires b.mu.
func (b *ballot) skippedPreVote() bool { return b.willing == nil }

// expectsVote reports whether a voter is expected to grant its vote. Without a pre-vote, all are. It requires b.mu.
func (b *ballot) expectsVote(voter raft.ServerID) bool { return b.skippedPreVote() || b.willing[voter] }

// setOpen triggers the suspend rule. It requires b.mu.
func (b *ballot) setOpen(open bool) {
	if b.open != open {
		b.open = open
		b.state.SuspendElectionTimeout(open)
	}
}

// beginPreVote is called before each peer is asked for its pre-vote. The first call with a request starts its round.
func (b *ballot) beginPreVote(req *raft.RequestPreVoteRequest) {
	b.mu.Lock()
	defer b.mu.Unlock()

	// A pre-vote asks for the next term. If the node has reached that term, the request is late and starts nothing.
	newRound := b.round != req
	if newRound && req.Term > b.state.Term() {
		b.round = req
		b.term = req.Term
		b.yielded = false
		b.willing = map[raft.ServerID]bool{}
		b.answers = map[raft.ServerID]bool{}
		b.setOpen(false)
	}
}

// countPreVote records a granted pre-vote, and reports whether raft may count it.
func (b *ballot) countPreVote(from raft.ServerID, req *raft.RequestPreVoteRequest) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.round != req || b.yielded {
		return false
	}

	b.willing[from] = true
	completesQuorum := len(b.willing) == b.state.Voters()/2 // together with this node's own pre-vote
	if completesQuorum && b.state.IsCandidate() {
		b.setOpen(true)
	}
	return true
}

// admitRival is the yield rule. It reports whether a pre-vote that raft has granted may be sent. Of two nodes that ask
// each other at the same time, the one with the higher ID gives up its round, because a split vote costs all its fsyncs
// again.
func (b *ballot) admitRival(id string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()

	awaitsVotes := b.open && b.state.IsCandidate()
	if awaitsVotes || time.Now().Before(b.supportUntil) {
		return false
	}

	mayBeInPreVote := !b.open && b.round != nil    // round also stays set after its election has ended
	if mayBeInPreVote && id < string(b.round.ID) { // round.ID is this node's own
		b.yielded = true
	}
	return true
}

// abstains reports whether this node must not ask for pre-votes now.
func (b *ballot) abstains() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Now().Before(b.abstainUntil) || time.Now().Before(b.supportUntil)
}

// support is the support rule. After this node has voted for a candidate, it stays out of other elections for as long
// as the candidate needs to save its own vote. Raft asks some voters before that write and the rest only afterwards.
func (b *ballot) support(candidate raft.ServerID) {
	until := time.Now().Add(b.state.VoteTime(candidate))
	b.mu.Lock()
	defer b.mu.Unlock()
	b.supportUntil = until
}

// beginVote is called before each peer is asked for its vote. An election after TimeoutNow has no pre-vote to open
// the ballot, so its first call does.
func (b *ballot) beginVote(req *raft.RequestVoteRequest) {
	b.mu.Lock()
	defer b.mu.Unlock()

	newTerm := req.Term > b.term
	replacesPreVote := req.Term == b.term && !b.skippedPreVote() // the node had begun a round for the same term
	if req.LeadershipTransfer && (newTerm || replacesPreVote) {
		b.round = nil
		b.term = req.Term
		b.willing = nil
		b.answers = map[raft.ServerID]bool{}
		b.setOpen(true)
	}
}

// awaits reports whether the election in the given term still waits for a voter.
func (b *ballot) awaits(voter raft.ServerID, term uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.open && b.term == term && b.state.IsCandidate() && b.expectsVote(voter)
}

// countVote records a voter's answer, and closes the ballot if the remaining votes cannot make a quorum.
func (b *ballot) countVote(from raft.ServerID, term uint64, granted bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.term != term || !b.open {
		return
	}
	b.answers[from] = granted

	// Count the peers' votes that this node can still get: those that it expected, corrected by the answers so far.
	voters := b.state.Voters()
	possible := len(b.willing)
	if b.skippedPreVote() {
		possible = voters - 1
	}
	for id, granted := range b.answers {
		expected := b.expectsVote(id)
		switch {
		case granted && !expected:
			possible++
		case !granted && expected:
			possible--
		}
	}

	canWin := possible >= voters/2 // together with this node's own vote
	b.setOpen(canWin)
}

// EndCandidacy restores the election timeout if the node is no longer a candidate.
func (t *Transport) EndCandidacy() {
	b := &t.ballot
	b.mu.Lock()
	defer b.mu.Unlock()
	b.setOpen(b.open && b.state.IsCandidate())
}

// Abstain carries out the abstain rule: this node asks for no pre-votes for d. It still votes.
func (t *Transport) Abstain(d time.Duration) {
	t.ballot.mu.Lock()
	defer t.ballot.mu.Unlock()
	t.ballot.abstainUntil = time.Now().Add(d)
}

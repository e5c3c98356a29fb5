package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// ballot follows this node's candidacy, so that an election gets the time that its fsyncs take.
//
// Raft has one timeout for the pre-vote, which needs no disk and should be repeated soon, and for the vote, which
// waits for four fsyncs on the candidate and four on each voter. The ballot is open from when a quorum has granted the
// pre-vote until those voters have answered without electing this node. Meanwhile the election timeout is suspended,
// and the node grants no pre-vote, which would start a rival's election.
//
// All of this only denies pre-votes or moves a timer, so it cannot affect safety. Package failover lists the rules.
type ballot struct {
	state RaftState

	mu           sync.Mutex
	round        *raft.RequestPreVoteRequest // raft sends one value to all peers; nil once the round is over
	term         uint64
	willing      map[raft.ServerID]bool // granted the pre-vote; nil if the election had none
	answers      map[raft.ServerID]bool // whether the vote was granted
	yielded      bool                   // the round was given up for a rival's
	open         bool
	abstainUntil time.Time
	supportUntil time.Time // see support
}

// setOpen triggers the suspend rule. It requires b.mu.
func (b *ballot) setOpen(open bool) {
	if b.open != open {
		b.open = open
		b.state.SuspendElectionTimeout(open)
	}
}

func (b *ballot) askPreVote(req *raft.RequestPreVoteRequest) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.round != req && req.Term > b.state.Term() {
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
	if len(b.willing) == b.state.Voters()/2 && b.state.IsCandidate() {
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
	if !b.open && b.round != nil && id < string(b.round.ID) {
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

// support is the support rule. It keeps this node out of other elections while the candidate that has its vote saves
// its own. Raft asks some voters before that and the rest afterwards.
func (b *ballot) support(candidate raft.ServerID) {
	until := time.Now().Add(b.state.VoteTime(candidate))
	b.mu.Lock()
	defer b.mu.Unlock()
	b.supportUntil = until
}

func (b *ballot) askVote(req *raft.RequestVoteRequest) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if req.LeadershipTransfer && (req.Term > b.term || (req.Term == b.term && b.willing != nil)) {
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
	return b.open && b.term == term && b.state.IsCandidate() && (b.willing == nil || b.willing[voter])
}

// countVote closes the ballot if the remaining votes cannot make a quorum.
func (b *ballot) countVote(from raft.ServerID, term uint64, granted bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.term != term || !b.open {
		return
	}
	b.answers[from] = granted
	voters := b.state.Voters()
	possible := len(b.willing)
	if b.willing == nil {
		possible = voters - 1
	}
	for id, granted := range b.answers {
		switch expected := b.willing == nil || b.willing[id]; {
		case granted && !expected:
			possible++
		case !granted && expected:
			possible--
		}
	}
	b.setOpen(possible >= voters/2)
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

package cluster

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// pooledConns is how many idle connections to each peer raft's transport keeps.
const pooledConns = 3

// peerTransport is between raft and the connections to peers. What comes in goes through incoming.go. What goes out
// is paced here:
//
// It keeps raft from giving up on a peer that was away. Raft doubles its pause after
// each log message that fails, up to ten seconds, and goes on pausing when the peer is
// back: with another node gone by then, nothing could be committed for that long. So
// while a peer answers no heartbeats, which have pauses of their own, a failed message
// keeps its caller waiting, and is one failure however long the peer is away.
type peerTransport struct {
	*raft.NetworkTransport
	nodeSide
	beats *heartbeater
	space time.Duration   // between two beats
	birth time.Time       // of the first
	done  <-chan struct{} // closed when the node stops

	committed atomic.Uint64 // how far the leader's last log message said that the log is committed; 0 = none came
	incoming  chan raft.RPC // to raft's main loop
	fed       atomic.Int64  // when the last log message came, counted from birth; 0 = none did
	backed    atomic.Int64  // when this node last let a candidate go ahead, counted from birth

	mu    sync.Mutex
	peers map[raft.ServerID]*peerPace // guarded by mu, with what they point to
}

// peerPace is how messages to one peer have gone.
type peerPace struct {
	back    chan struct{} // closed when it answers a heartbeat again; nil = it answered the latest
	owes    time.Time     // since when it has answered no log message or snapshot; zero = it owes no answer
	longest int           // bytes of the log in its next message
}

// peer needs t.mu.
func (t *peerTransport) peer(id raft.ServerID) *peerPace {
	if t.peers[id] == nil {
		t.peers[id] = &peerPace{longest: maxMessage}
	}
	return t.peers[id]
}

// nodeSide is what a peerTransport has to know of its node.
type nodeSide struct {
	leads    func(raft.ServerID) bool                       // this node is the leader of that peer
	inTerm   func(term uint64) bool                         // this node is in that term
	follows  func(term uint64) bool                         // see Node.follows
	lately   func() bool                                    // see Node.heardLately
	covers   func(index uint64) bool                        // see Node.covers
	gone     func() bool                                    // see replacedLog
	stored   func(index uint64, stop <-chan struct{}) error // see earlyLog.waitStored
	missing  func() raft.ServerAddress                      // see Node.missing
	eligible func(candidate []byte) []byte                  // see Node.eligible
	hangUp   func(raft.ServerID)                            // see peerStream.hangUp
	patience time.Duration                                  // with a leader that stops in the middle of a snapshot

	isCommitted func(index uint64) bool // see Node.isCommitted
}

func newPeerTransport(t *raft.NetworkTransport, heartbeatTimeout time.Duration, done <-chan struct{}, node nodeSide) *peerTransport {
	return &peerTransport{
		NetworkTransport: t, nodeSide: node, space: heartbeatInterval(heartbeatTimeout), done: done,
		beats: newHeartbeater(t, heartbeatTimeout, done),
		birth: time.Now(), incoming: make(chan raft.RPC), peers: make(map[raft.ServerID]*peerPace),
	}
}

// AppendEntries implements raft.Transport.
func (t *peerTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if !isHeartbeat(args) {
		if !t.inTerm(args.Term) {
			return errDeposed
		}
		cut := shorten(args, t.longest(id))
		t.begin(id)
		err := t.NetworkTransport.AppendEntries(id, target, args, resp)
		t.end(id, err)
		t.learn(id, len(args.Entries), cut, err)
		if sent := len(args.Entries); err == nil && resp.Success && sent > 0 {
			err = t.stored(args.Entries[sent-1].Index, t.done)
			t.rest(args)
		}
		return t.patiently(id, err)
	}
	err := t.beats.send(id, target, args, resp)
	t.heard(id, err == nil)
	return err
}

// errDeposed: raft reads the log for a message without a lock. A node that has learned of a new leader may by
// then have that one's entries in it, behind some of its own, and would send the mixture as its own log. It
// raises its term before it changes its log, so a message that was made in the term of the node is whole.
var errDeposed = errors.New("this node leads no more")

// maxMessage is about how many bytes of the log one message brings. Raft counts entries, and gives each message
// the same time: with many long ones a peer that is behind would never get it done. After each message that failed the next
// is half as long, down to minMessage: the link may be slow.
const (
	maxMessage = 1 << 20
	minMessage = 8 << 10
)

// longest is how long the next message to a peer may be.
func (t *peerTransport) longest(id raft.ServerID) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.peer(id).longest
}

// learn notes how a message with so many entries went. One that was not cut says nothing of longer ones.
func (t *peerTransport) learn(id raft.ServerID, entries int, cut bool, err error) {
	if entries == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.peer(id); err != nil {
		p.longest = max(p.longest/2, minMessage)
	} else if cut {
		p.longest = min(2*p.longest, maxMessage)
	}
}

// shorten leaves out what is too much, and reports whether something was. Raft looks at the same message
// afterwards, and goes on from there.
func shorten(args *raft.AppendEntriesRequest, longest int) (cut bool) {
	size := 0
	for i, l := range args.Entries {
		if size += len(l.Data); size > longest && i > 0 {
			args.Entries = args.Entries[:i]
			return true
		}
	}
	return false
}

// AppendEntriesPipeline implements raft.Transport. One message at a time to each peer
// costs less: while it is under way more entries come together for the next, and a
// pipeline passes every answer through two more goroutines.
func (t *peerTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// RequestPreVote implements raft.Transport.
func (t *peerTransport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return t.surely(func() error { return t.NetworkTransport.RequestPreVote(id, target, args, resp) })
}

// RequestVote implements raft.Transport.
func (t *peerTransport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return t.surely(func() error { return t.NetworkTransport.RequestVote(id, target, args, resp) })
}

// surely asks again what fails at once. Connections to a peer that was restarted have ended, and
// the pool does not know: each is found out by the request that it fails. A candidate asks for
// each vote once, and without one it waits for another election.
func (t *peerTransport) surely(ask func() error) (err error) {
	for range pooledConns + 1 {
		began := time.Now()
		if err = ask(); err == nil || time.Since(began) > t.space {
			return err
		}
	}
	return err
}

// InstallSnapshot implements raft.Transport.
func (t *peerTransport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	t.begin(id)
	err := t.NetworkTransport.InstallSnapshot(id, target, args, resp, data)
	if err != nil && err.Error() == saidOvertaken {
		resp.Success, err = true, nil // or raft would offer it again and again, and nothing behind it
	}
	t.end(id, err)
	return t.patiently(id, err)
}

// saidOvertaken is how a peer answers that refuses a snapshot because it has all of that.
var saidOvertaken = "failed to create snapshot: " + errOvertaken.Error()

// begin and end note since when a peer has answered nothing that it has to write down.
func (t *peerTransport) begin(id raft.ServerID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.peer(id); p.owes.IsZero() {
		p.owes = time.Now()
	}
}

func (t *peerTransport) end(id raft.ServerID, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil {
		t.peer(id).owes = time.Time{}
	}
}

// keptWaiting notes that a hand-over has waited for a peer in vain. What the peer owes now counts from the
// offer on: sent a moment after it, it would not make the peer busy yet, and a second offer would follow.
func (t *peerTransport) keptWaiting(id raft.ServerID, offered time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.peer(id); p.owes.After(offered) {
		p.owes = offered
	}
}

// busy says whether a peer has owed an answer for longer than limit.
func (t *peerTransport) busy(id raft.ServerID, limit time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	since := t.peer(id).owes
	return !since.IsZero() && time.Since(since) > limit
}

// heard notes whether a peer answered a heartbeat.
func (t *peerTransport) heard(id raft.ServerID, answered bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch p := t.peer(id); {
	case answered && p.back != nil:
		close(p.back)
		p.back = nil
	case !answered && p.back == nil:
		p.back = make(chan struct{})
	}
}

// isAway says whether a peer did not answer its latest heartbeat.
func (t *peerTransport) isAway(id raft.ServerID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.peer(id).back != nil
}

// patiently returns err; where it is one and the peer is away, when the peer is back
// or this node does not lead it any longer.
func (t *peerTransport) patiently(id raft.ServerID, err error) error {
	t.mu.Lock()
	back := t.peer(id).back
	t.mu.Unlock()
	if err == nil || back == nil {
		return err
	}
	look := time.NewTicker(t.space)
	defer look.Stop()
	for t.leads(id) {
		select {
		case <-back:
			return err
		case <-t.done:
			return err
		case <-look.C:
		}
	}
	return err
}

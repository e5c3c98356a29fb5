package cluster

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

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

	committed     atomic.Uint64             // how far the leader's last log message said that the log is committed; 0 = none came
	incoming      chan raft.RPC             // to raft's main loop
	responses     chan raft.RPCResponse     // from raft's main loop
	heartbeats    chan raft.RPC             // received, and not yet seen by raft
	lastHeartbeat atomic.Pointer[time.Time] // of the current term
	fed           atomic.Int64              // when the last log message came, counted from birth; 0 = none did
	backed        atomic.Int64              // when this node last let a candidate go ahead, counted from birth

	mu    sync.Mutex
	peers map[raft.ServerID]*peerPace // guarded by mu, with what they point to
}

// peerPace is how messages to one peer have gone.
type peerPace struct {
	back        chan struct{} // closed when it answers a heartbeat again; nil = it answered the latest
	term, match uint64        // in that term its log matched the leader's up to that index
	longest     int           // bytes of the log in its next message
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
	leads              func(raft.ServerID) bool                       // this node is the leader of that peer
	term               func() uint64                                  // see Node.term
	isCandidate        func() bool                                    // see Node.isCandidate
	votesUnder         func(leader raft.ServerID) bool                // see Node.votesUnder
	hasEntry           func(index, term uint64) bool                  // see Node.hasEntry
	snapshotIndex      func() uint64                                  // see replacedLog
	withoutOwnSnapshot func(stop <-chan struct{}, f func())           // see replica.withoutOwnSnapshot
	checkConfiguration func()                                         // see Node.checkOwnConfiguration
	stored             func(index uint64, stop <-chan struct{}) error // see earlyLog.waitStored
	missing            func() raft.ServerAddress                      // see Node.missing
	eligible           func(candidate []byte) []byte                  // see Node.eligible
	hangUp             func(raft.ServerID)                            // see peerStream.hangUp
	patience           time.Duration                                  // with a leader that stops in the middle of a snapshot

	isCommitted func(index uint64) bool   // see Node.isCommitted
	receiving   func(io.Reader) io.Reader // see progress.receiving
}

func newPeerTransport(t *raft.NetworkTransport, heartbeatTimeout time.Duration, done <-chan struct{}, node nodeSide) *peerTransport {
	return &peerTransport{
		NetworkTransport: t, nodeSide: node, space: heartbeatInterval(heartbeatTimeout), done: done,
		beats: newHeartbeater(t, heartbeatTimeout, done),
		birth: time.Now(), incoming: make(chan raft.RPC), peers: make(map[raft.ServerID]*peerPace),
		responses: make(chan raft.RPCResponse, 1), heartbeats: make(chan raft.RPC, 1),
	}
}

// AppendEntries implements raft.Transport.
func (t *peerTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if !isHeartbeat(args) {
		if args.Term < t.term() {
			return errDeposed
		}
		cut := shorten(args, t.longest(id))
		err := t.NetworkTransport.AppendEntries(id, target, args, resp)
		t.learn(id, len(args.Entries), cut, err)
		if err != nil || !resp.Success {
			return t.patiently(id, err)
		}
		t.noteMatch(id, args.Term, args.PrevLogEntry+uint64(len(args.Entries)))
		if sent := len(args.Entries); sent > 0 {
			err = t.stored(args.Entries[sent-1].Index, t.done)
			t.rest(args)
		}
		return err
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

// TimeoutNow implements raft.Transport.
func (t *peerTransport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return t.surely(func() error { return t.NetworkTransport.TimeoutNow(id, target, args, resp) })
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
	if args.Term < t.term() {
		return errDeposed // the snapshot may be that of a later leader
	}
	err := t.NetworkTransport.InstallSnapshot(id, target, args, resp, data)
	if err != nil && err.Error() == saidOvertaken {
		resp.Success, err = true, nil // or raft would offer it again and again, and nothing behind it
	}
	return t.patiently(id, err)
}

// saidOvertaken is the error with which an older release refuses a stale snapshot. It must not change.
const saidOvertaken = "failed to create snapshot: this node has all that is in the snapshot"

func (t *peerTransport) noteMatch(id raft.ServerID, term, index uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.peer(id); term > p.term || term == p.term && index > p.match {
		p.term, p.match = term, index
	}
}

// matched returns the index up to which a peer has acknowledged this node's log in the given term.
func (t *peerTransport) matched(id raft.ServerID, term uint64) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.peer(id); p.term == term {
		return p.match
	}
	return 0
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

package transport

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// maxHeartbeatsInFlight bounds the unanswered heartbeats to one peer. Each occupies a connection.
	maxHeartbeatsInFlight = 6

	// pooledConns is how many idle connections to each peer raft's transport keeps: enough for heartbeats
	// and replication at their peak, so that hedging reuses connections instead of dialing new ones.
	pooledConns = maxHeartbeatsInFlight + 1

	// heartbeatAttempts covers the rest of the leader lease, and outlasts a pool of stale connections.
	heartbeatAttempts = pooledConns + 1
)

// heartbeatInterval gives a follower three heartbeats within its heartbeat timeout.
func heartbeatInterval(timeout time.Duration) time.Duration { return timeout * 3 / 10 }

// heartbeater sends a leader's heartbeats. Raft sends each peer's heartbeats from a dedicated goroutine,
// so waiting here delays nothing else.
//
// It coalesces them. Raft would send one every tenth to fifth of the heartbeat timeout, and waking up for
// them is nearly all the CPU time of an idle leader. One is sent per heartbeatInterval, to all peers at the
// same instants so that the process wakes up once.
//
// It also hedges them. A lost segment stalls a TCP connection for at least 200 ms, which together with the
// interval exceeds the default leader lease of 250 ms. So an unanswered heartbeat is repeated on another
// connection every tenth of the timeout, and the first response counts. With 2 % loss in each direction
// an attempt stalls with probability 0.04, and six in a row with 4e-9: once in about 200 days.
type heartbeater struct {
	sender      appendSender
	interval    time.Duration
	hedgeDelay  time.Duration
	maxInFlight func() int                         // per peer; set before the first send
	onAnswer    func(raft.ServerID, time.Duration) // receives each attempt's round trip; set before the first send
	start       time.Time                          // of the first interval
	done        <-chan struct{}                    // closed when the node stops

	mu    sync.Mutex
	peers map[raft.ServerID]*heartbeatPeer // guarded by mu
}

// appendSender is the part of raft.NetworkTransport that heartbeats use. Concurrent calls use separate
// connections.
type appendSender interface {
	AppendEntries(raft.ServerID, raft.ServerAddress, *raft.AppendEntriesRequest, *raft.AppendEntriesResponse) error
}

type heartbeatPeer struct {
	next       int64         // guarded by heartbeater.mu; the first interval without a heartbeat
	inFlight   atomic.Int32  // includes stalled attempts of heartbeats that another attempt completed
	failedTerm atomic.Uint64 // term of the latest heartbeat if it failed, otherwise 0
}

func newHeartbeater(sender appendSender, timeout time.Duration, done <-chan struct{}) *heartbeater {
	return &heartbeater{
		sender:      sender,
		interval:    heartbeatInterval(timeout),
		hedgeDelay:  timeout / 10,
		maxInFlight: func() int { return maxHeartbeatsInFlight },
		onAnswer:    func(raft.ServerID, time.Duration) {},
		start:       time.Now(),
		done:        done,
		peers:       map[raft.ServerID]*heartbeatPeer{},
	}
}

// send sends one heartbeat in the peer's next interval. A peer that failed the previous heartbeat gets a
// single attempt, so one that is down costs one connection at a time.
func (h *heartbeater) send(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (err error) {
	select {
	case <-time.After(h.reserveInterval(id, time.Now())):
	case <-h.done:
		return errClosed
	}

	p := h.peer(id)
	previousFailed := p.failedTerm.Load() == req.Term
	if previousFailed {
		err = h.sender.AppendEntries(id, target, req, resp)
	} else {
		err = h.hedge(id, target, *req, resp) // a copy, because stalled attempts outlive this call
	}

	if err != nil {
		p.failedTerm.Store(req.Term)
	} else {
		p.failedTerm.Store(0)
	}
	return err
}

// hedge starts an attempt, and another whenever hedgeDelay passes or one fails. It returns the first
// response, or the first error once all attempts have failed. A response always answers a request sent
// during this call, so it is as fresh as raft assumes. Stalled attempts finish in the background, within
// the transport's timeout, and return their connections to the pool.
func (h *heartbeater) hedge(id raft.ServerID, target raft.ServerAddress, req raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (err error) {
	type result struct {
		resp raft.AppendEntriesResponse
		err  error
	}
	p := h.peer(id)
	results := make(chan *result)
	returned := make(chan struct{})
	defer close(returned)

	attempt := func() {
		var r result
		sent := time.Now()
		r.err = h.sender.AppendEntries(id, target, &req, &r.resp)
		if r.err == nil {
			h.onAnswer(id, time.Since(sent))
		}

		// If hedge receives the result, it decrements inFlight itself before it returns. The next heartbeat then
		// cannot find the successful attempt still counted.
		select {
		case results <- &r:
		case <-returned:
			p.inFlight.Add(-1)
		}
	}

	timer := time.NewTimer(h.hedgeDelay)
	defer timer.Stop()
	pending := 0 // attempts of this call that have not ended
	for left := heartbeatAttempts; left > 0 || pending > 0; left-- {
		if left > 0 {
			// One attempt is always allowed, so that stalled attempts of earlier heartbeats cannot block this one.
			if pending == 0 || int(p.inFlight.Load()) < h.maxInFlight() {
				pending++
				p.inFlight.Add(1)
				go attempt()
			}
			timer.Reset(h.hedgeDelay)
		}

		select {
		case <-timer.C:
		case r := <-results:
			p.inFlight.Add(-1)
			if r.err == nil {
				*resp = r.resp
				return nil
			}
			pending--
			err = cmp.Or(err, r.err)
		}
	}
	return err
}

func (h *heartbeater) peer(id raft.ServerID) *heartbeatPeer {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.peers[id] == nil {
		h.peers[id] = &heartbeatPeer{}
	}
	return h.peers[id]
}

// reserveInterval reserves the next interval for a heartbeat to the peer and returns the time until it begins.
func (h *heartbeater) reserveInterval(id raft.ServerID, now time.Time) time.Duration {
	p := h.peer(id)
	h.mu.Lock()
	defer h.mu.Unlock()

	// Intervals are numbered from h.start, so that those of all peers begin at the same instants.
	current := int64(now.Sub(h.start) / h.interval)
	reserved := max(p.next, current)
	p.next = reserved + 1

	begins := h.start.Add(time.Duration(reserved) * h.interval)
	return max(begins.Sub(now), 0)
}

// heartbeatsWithin returns how many heartbeats may be in flight per peer without exhausting maxConns.
// Former leaders keep their pooled connections, so every peer has a share in each direction. Two
// connections of a share are reserved for replication, votes and control requests.
func heartbeatsWithin(maxConns, members int) int {
	share := maxConns / (2 * max(members-1, 1))
	return min(max(share-2, 1), maxHeartbeatsInFlight)
}

// IsHeartbeat distinguishes heartbeats from replication, as raft's own transport does on receipt.
func IsHeartbeat(r *raft.AppendEntriesRequest) bool {
	return r.Term != 0 && r.PrevLogEntry == 0 && r.PrevLogTerm == 0 && len(r.Entries) == 0 && r.LeaderCommitIndex == 0
}

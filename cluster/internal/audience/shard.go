package audience

import (
	"maps"
	"math/rand/v2"
	"sync"
	"time"
)

// The top shardBits of a Client select its shard.
const (
	shardBits  = 7
	shardCount = 1 << shardBits
)

// A shard holds the records of one range of clients. The sequencer updates records, so it waits for any scan of the
// same shard. Shards keep that wait short, and let a scan end once it has seen enough.
type shard struct {
	mu      sync.Mutex
	epoch   uint64 // of the leader that clients refers to
	clients map[Client]record
	pruned  time.Time
}

type record struct {
	heard             time.Time // by this node as the leader
	closed            bool
	redirected, prior time.Time // at least minReturn apart
}

func (r record) mayHold(now time.Time) bool { return !r.closed && now.Sub(r.heard) <= openMemory }

func (r record) isServed(now time.Time) bool {
	if r.closed {
		return now.Sub(r.heard) <= closedFor
	}
	return now.Sub(r.heard) <= servedFor
}

// update changes the record of c, unless c is new and the shard is at its capacity.
func (s *shard) update(c Client, epoch uint64, capacity int, change func(r record, now time.Time) record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if s.clients == nil || s.epoch != epoch {
		s.clients = map[Client]record{}
		s.epoch = epoch
	}
	if now.Sub(s.pruned) > maxReturn {
		// Without jitter, the shards of a busy node would all be due in the same batch of requests.
		s.pruned = now.Add(-rand.N(maxReturn / 5))
		maps.DeleteFunc(s.clients, func(_ Client, r record) bool {
			return !r.mayHold(now) && min(now.Sub(r.heard), now.Sub(r.redirected)) > memory
		})
	}
	if r, known := s.clients[c]; known || len(s.clients) < capacity {
		s.clients[c] = change(r, now)
	}
}

// get returns the record of c in an epoch, or the zero record.
func (s *shard) get(c Client, epoch uint64) record {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.epoch != epoch {
		return record{}
	}
	return s.clients[c]
}

// each visits the records of an epoch, with the shard locked.
func (s *shard) each(epoch uint64, visit func(c Client, r record, now time.Time)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.epoch != epoch {
		return
	}
	now := time.Now()
	for c, r := range s.clients {
		visit(c, r, now)
	}
}

package frontend

import (
	"errors"
	"maps"
	"sync"

	"github.com/holdfast-lock/holdfast/fsm"
)

// A regrant changes the token of a lock, but an operator who has selected that lock still means to break it. So the leader
// remembers which tokens it has given to one lock. Another leader does not know them.

// A lineage is the first and the latest token of a lock that has been regranted.
type lineage struct{ first, latest uint64 }

// lineages holds the lineage of each key's last regranted lock. It is safe for concurrent use.
type lineages struct {
	mu      sync.Mutex
	byKey   map[string]lineage
	sweepAt int // the number of entries at which those of ended locks are dropped
}

// add records that successor has replaced a token.
func (l *lineages) add(table *fsm.Table, key string, replaced, successor uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.byKey == nil {
		l.byKey = make(map[string]lineage)
	}
	switch known := l.byKey[key]; known.latest {
	case successor: // several requests share one successor
	case replaced:
		l.byKey[key] = lineage{known.first, successor}
	default:
		l.byKey[key] = lineage{replaced, successor}
	}

	if len(l.byKey) > l.sweepAt {
		maps.DeleteFunc(l.byKey, func(key string, _ lineage) bool {
			_, held := table.Lookup(key) // by key, because the table may already have a later successor
			return !held
		})
		l.sweepAt = 2 * len(l.byKey)
	}
}

func (l *lineages) of(key string) lineage {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byKey[key]
}

// FirstToken returns the token that the lock of g had before any regrant.
func (s *Server) FirstToken(g *fsm.Grant) uint64 {
	if known := s.q.lineages.of(g.Key); known.first <= g.Token && g.Token <= known.latest {
		return known.first
	}
	return g.Token
}

// breakSuccessor repeats a break that has failed with err, if a regrant has replaced its grant. It reports whether it did.
func (q *sequencer) breakSuccessor(add breakFunc, b *breaks, ref grantRef, by string, err error) bool {
	known := q.lineages.of(ref.key)
	replaced := known.first <= ref.token && ref.token < known.latest
	if !replaced || !errors.Is(err, ErrNotHeld) || !q.leading {
		return false
	}

	add(q, b, grantRef{ref.key, known.latest}, by)
	return true
}

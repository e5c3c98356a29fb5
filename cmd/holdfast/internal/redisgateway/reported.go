package redisgateway

import (
	"strings"
	"sync"
	"time"
)

const (
	maxReported = 32 << 10
	// evictionSample is the number of entries among which a full table drops the one that ends first.
	evictionSample = 8
)

// reportedLocks remembers until when this gateway has told callers that a key is held. Unlike recentGrants, it includes
// the locks of other gateways, and traffic on other keys does not displace an entry while there is room.
type reportedLocks struct {
	mu    sync.Mutex
	byKey map[string]reportedLock
}

type reportedLock struct {
	value   string
	expires time.Time
	// appliesUntil is the latest arrival of a command that the entry applies to. A caller that asks later has
	// probably extended its lock through another gateway.
	appliesUntil time.Time
}

func (r *reportedLocks) add(key, value string, expires time.Time) {
	// If these are parts of longer strings, the entry must not keep those alive.
	key = strings.Clone(key)
	value = strings.Clone(value)

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byKey == nil {
		r.byKey = map[string]reportedLock{}
	}
	r.byKey[key] = reportedLock{value: value, expires: expires, appliesUntil: expires}
	if len(r.byKey) > maxReported {
		r.evict()
	}
}

// evict requires r.mu.
func (r *reportedLocks) evict() {
	var victim string
	sampled := 0
	for key, l := range r.byKey { // in random order
		if sampled == 0 || l.appliesUntil.Before(r.byKey[victim].appliesUntil) {
			victim = key
		}
		sampled++
		if sampled == evictionSample {
			break
		}
	}
	delete(r.byKey, victim)
}

// forget spares the entry of another holder, because a release may rest on an outdated guess.
func (r *reportedLocks) forget(key, value string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byKey[key].value == value {
		delete(r.byKey, key)
	}
}

// find returns a key's entry, and whether that applies to a command with this time of arrival.
func (r *reportedLocks) find(key string, arrived time.Time) (reportedLock, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	l := r.byKey[key]
	return l, arrived.Before(l.appliesUntil)
}

// retain makes a key's entry apply for at least d more, although the lock has expired.
func (r *reportedLocks) retain(key string, d time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()

	l, found := r.byKey[key]
	if found && time.Until(l.appliesUntil) < d {
		l.appliesUntil = time.Now().Add(d)
		r.byKey[key] = l
	}
}

package activity

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// Outcome is a class of replies.
type Outcome uint8

// The outcomes.
const (
	Granted Outcome = iota
	Timeout
	Busy
	Released
	Renewed
	NotHeld
	Read
	Refused
	Moved
	outcomeCount
)

const (
	// A rate covers the current rateStep and the one before it.
	rateStep = 5 * time.Second
	// retention is how long a client stays listed after its last session has ended.
	retention = 10 * time.Minute
	// MaxListed is the number of clients from which further ones are merged; see Name.Merged.
	MaxListed = 4096
)

// OtherName stands for the labels or addresses of clients that were merged.
const OtherName = "(other)"

// Name identifies a client. Addr is a host without a port, so that all connections of a process count together.
type Name struct {
	Label    string `json:"label"`
	Identity string `json:"identity"`
	Addr     string `json:"addr"`
}

// Merged returns the name under which to count a client that is not among the listed ones. It drops the label if
// there are too many, since a client can choose any number of labels, and then the address.
func (n Name) Merged(listed int, isListed func(Name) bool) Name {
	if listed < MaxListed || isListed(n) {
		return n
	}
	n.Label = OtherName
	if listed >= 2*MaxListed && !isListed(n) {
		n.Addr = OtherName
	}
	return n // the identities are bounded by the access file or the CA
}

// Counter counts the replies to one client. A nil Counter counts nothing.
type Counter struct {
	name Name

	sessions int           // guarded by Clients.mu
	leftAt   time.Duration // guarded by Clients.mu

	mu      sync.Mutex
	firstAt time.Duration
	tally
}

type counts [outcomeCount]uint64

type tally struct {
	step                     int64 // the number of the current rateStep
	total, current, previous counts
}

// advance makes the given step current, unless a later one is.
func (t *tally) advance(step int64) {
	if step <= t.step {
		return
	}
	t.previous = t.current
	if step > t.step+1 {
		t.previous = counts{}
	}
	t.step = step
	t.current = counts{}
}

// Count counts one reply.
func (c *Counter) Count(o Outcome, now time.Duration) {
	if c == nil {
		return
	}
	c.mu.Lock()
	c.advance(int64(now / rateStep))
	c.total[o]++
	c.current[o]++
	c.mu.Unlock()
}

// read returns the tally, and when counting began.
func (c *Counter) read(now time.Duration) (tally, time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advance(int64(now / rateStep))
	return c.tally, c.firstAt
}

// absorb adds the counts of other.
func (c *Counter) absorb(other *Counter, now time.Duration) {
	t, firstAt := other.read(now)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advance(t.step)
	c.firstAt = min(c.firstAt, firstAt)
	for o := range outcomeCount {
		c.total[o] += t.total[o]
		c.current[o] += t.current[o]
		c.previous[o] += t.previous[o]
	}
}

// Clients holds a Counter for each client that has a session, and for a bounded number of those that had one
// recently. The zero value is ready to use, and it is safe for concurrent use.
type Clients struct {
	mu      sync.Mutex
	byName  map[Name]*Counter
	idle    int // counters without a session
	sweptAt time.Duration
}

// Join counts a session and returns the Counter for its replies.
func (cs *Clients) Join(name Name, now time.Duration) *Counter {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	c := cs.counter(name, now)
	c.sessions++
	if c.sessions == 1 {
		cs.idle--
	}
	return c
}

func (cs *Clients) counter(name Name, now time.Duration) *Counter {
	c := cs.byName[name]
	if c == nil {
		if cs.byName == nil {
			cs.byName = make(map[Name]*Counter)
		}
		c = &Counter{name: name, firstAt: now}
		cs.byName[name] = c
		cs.idle++
	}
	return c
}

// Leave ends a session. c is the result of Join, or nil.
func (cs *Clients) Leave(c *Counter, now time.Duration) {
	if c == nil {
		return
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.sweep(now)
	c.sessions--
	if c.sessions > 0 {
		return
	}
	delete(cs.byName, c.name)
	if t, _ := c.read(now); t.total == (counts{}) {
		return
	}
	name := c.name.Merged(cs.idle, func(n Name) bool { return cs.byName[n] != nil })
	if name == c.name {
		cs.byName[name] = c
		cs.idle++
	} else {
		cs.counter(name, now).absorb(c, now)
	}
	cs.byName[name].leftAt = now
}

// sweep forgets the clients that have been gone for the retention time.
func (cs *Clients) sweep(now time.Duration) {
	if now-cs.sweptAt < rateStep {
		return
	}
	cs.sweptAt = now
	before := len(cs.byName)
	maps.DeleteFunc(cs.byName, func(_ Name, c *Counter) bool { return c.sessions == 0 && now-c.leftAt > retention })
	cs.idle -= before - len(cs.byName)
}

// List returns the clients in no particular order, without their grants and waiters.
func (cs *Clients) List(now time.Duration) []Client {
	cs.mu.Lock()
	cs.sweep(now)
	counters := slices.Collect(maps.Values(cs.byName))
	list := make([]Client, len(counters))
	for i, c := range counters {
		list[i] = Client{Name: c.name, Sessions: c.sessions}
	}
	cs.mu.Unlock()
	for i, c := range counters {
		t, firstAt := c.read(now)
		seconds := max(min(rateStep+now%rateStep, now-firstAt), time.Second).Seconds()
		rates := list[i].Rates.fields()
		totals := list[i].Totals.fields()
		for o := range outcomeCount {
			*rates[o] = float64(t.current[o]+t.previous[o]) / seconds
			*totals[o] = t.total[o]
		}
	}
	return list
}

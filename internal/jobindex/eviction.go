package jobindex

import (
	"container/list"
	"strings"
	"time"
)

// The most jobs that an index holds. A scheduled job runs under --once or --at-least.
const (
	MaxScheduled   = 30_000
	MaxUnscheduled = 10_000
)

// A group is a set of jobs that can displace each other. One-off keys, such as one for each commit, thus displace
// neither the jobs of another identity nor those that have run again.
type group struct {
	Identity  string `json:"identity,omitempty"` // of the latest holder
	Scheduled bool   `json:"scheduled,omitempty"`
	Repeated  bool   `json:"repeated,omitempty"` // more than one run has ended
}

// A pool is a capacity that groups share.
type pool struct {
	size, capacity int
	groups         map[group]*list.List // of *job, the least recently seen first
}

func newPool(capacity int) pool { return pool{capacity: capacity, groups: make(map[group]*list.List)} }

func (x *Index) poolOf(j *job) *pool {
	if j.Scheduled {
		return &x.scheduled
	}
	return &x.unscheduled
}

// take removes a job from its group so that it can be changed, or creates it. put must follow.
func (x *Index) take(key string) *job {
	j := x.jobs[key]
	if j == nil {
		return &job{record: record{Key: key, UnrecordedAt: x.unrecorded[cellOf([]byte(key))]}}
	}
	x.poolOf(j).remove(j)
	return j
}

// put stores a job as the most recent of its group, and evicts another if the pool is full.
func (x *Index) put(j *job) {
	p := x.poolOf(j)
	if x.jobs[j.Key] == nil {
		x.jobs[j.Key] = j
		x.sorted.add(j)
	}
	p.add(j)
	if p.size <= p.capacity {
		return
	}

	evicted := p.oldestOfLargest()
	x.drop(evicted)
	x.doubt([]byte(evicted.Key), x.Latest)
	if evicted.Scheduled || evicted.Repeated { // a key that was used once is no loss
		x.evictions.add(evicted.Key, x.Latest)
	}
}

// drop removes a job from the index.
func (x *Index) drop(j *job) {
	x.poolOf(j).remove(j)
	delete(x.jobs, j.Key)
	x.sorted.remove(j)
}

// evictionNotice is for how many milliseconds an eviction is reported: long enough for a monthly job to return.
const evictionNotice = 35 * 24 * 3_600_000

// evictions describes the scheduled or repeated jobs that an index has evicted.
type evictions struct {
	At     int64  `json:"at"`     // of the latest; 0 if there is none
	Prefix string `json:"prefix"` // that all of them have in common, so that a flood raises no doubt about other keys

	count   uint64 // since this index was created or loaded
	lastKey string
}

func (e *evictions) add(key string, at int64) {
	e.merge(evictions{At: at, Prefix: key})
	e.count++
	e.lastKey = key
}

func (e *evictions) merge(other evictions) {
	switch {
	case other.At == 0:
		return
	case e.At == 0 || e.At < other.At-evictionNotice:
		e.Prefix = other.Prefix
	}

	n := 0
	for n < min(len(e.Prefix), len(other.Prefix)) && e.Prefix[n] == other.Prefix[n] {
		n++
	}
	e.Prefix = strings.ToValidUTF8(e.Prefix[:n], "")
	e.At = max(e.At, other.At)
}

// under returns when a job with a prefix may last have been evicted, or 0 if none was recently.
func (e *evictions) under(prefix string, now int64) int64 {
	overlaps := strings.HasPrefix(prefix, e.Prefix) || strings.HasPrefix(e.Prefix, prefix)
	if !overlaps || e.At < now-evictionNotice {
		return 0
	}
	return e.At
}

// Evictions describes the evictions of scheduled or repeated jobs.
type Evictions struct {
	Count   uint64     // since the process started
	LastKey string     // of those
	At      *time.Time // of the latest, also before that start; nil if there is no recent one
}

// Evictions returns the evictions as of now.
func (x *Index) Evictions(now int64) Evictions {
	return Evictions{x.evictions.count, x.evictions.lastKey, timeOf(x.evictions.under("", now))}
}

func (p *pool) add(j *job) {
	if p.groups[j.group] == nil {
		p.groups[j.group] = list.New()
	}
	j.place = p.groups[j.group].PushBack(j)
	p.size++
}

func (p *pool) remove(j *job) {
	members := p.groups[j.group]
	members.Remove(j.place)
	j.place = nil
	p.size--
	if members.Len() == 0 {
		delete(p.groups, j.group)
	}
}

// oldestOfLargest returns the least recently seen job of the largest groups.
func (p *pool) oldestOfLargest() (oldest *job) {
	largest := 0
	for _, members := range p.groups {
		first := members.Front().Value.(*job)
		winsTie := members.Len() == largest && first.SeenIndex < oldest.SeenIndex
		if members.Len() > largest || winsTie {
			largest = members.Len()
			oldest = first
		}
	}
	return oldest
}

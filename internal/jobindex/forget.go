package jobindex

import (
	"cmp"
	"container/list"
	"maps"
	"slices"
)

// The bounds of the tombstones. One is needed only until every member has applied its note, so they suffice to forget a
// whole index while a member is down. The bound on the keys limits what they add to the encoded records.
const (
	maxTombstones        = MaxScheduled + MaxUnscheduled
	maxTombstoneKeyBytes = 2 << 20
)

type tombstone struct {
	Index uint64 `json:"index"` // of the note in the log
	At    int64  `json:"at"`
}

// tombstones keep forgotten jobs from returning with the records of a member that has missed the note.
type tombstones struct {
	byKey    map[string]*list.Element
	order    list.List // of keyedTombstone, the oldest first
	keyBytes int
}

type keyedTombstone struct {
	key string
	tombstone
}

func newTombstones() *tombstones { return &tombstones{byKey: make(map[string]*list.Element)} }

// Forget removes a job. A later run lists it again, without its earlier runs.
func (x *Index) Forget(key string, now int64) {
	if j := x.jobs[key]; j != nil {
		x.drop(j)
		x.doubt([]byte(key), j.Marker.EndedAt) // a caller that was away may have missed that marker
	}
	x.forgotten.add(key, tombstone{x.Through, now})
}

// add stores the newest tombstone, and drops the oldest ones beyond the bounds.
func (t *tombstones) add(key string, newest tombstone) {
	if earlier := t.byKey[key]; earlier != nil {
		t.remove(earlier)
	}
	t.byKey[key] = t.order.PushBack(keyedTombstone{key, newest})
	t.keyBytes += len(key)

	for len(t.byKey) > maxTombstones || t.keyBytes > maxTombstoneKeyBytes {
		t.remove(t.order.Front())
	}
}

func (t *tombstones) remove(e *list.Element) {
	key := t.order.Remove(e).(keyedTombstone).key
	delete(t.byKey, key)
	t.keyBytes -= len(key)
}

// records returns the tombstones as [Records] have them.
func (t *tombstones) records() map[string]tombstone {
	if len(t.byKey) == 0 {
		return nil
	}

	all := make(map[string]tombstone, len(t.byKey))
	for key, e := range t.byKey {
		all[key] = e.Value.(keyedTombstone).tombstone
	}
	return all
}

// mergedWith returns the newest of these tombstones and those of another member. Records do not keep the order, so it sorts.
func (t *tombstones) mergedWith(other map[string]tombstone) *tombstones {
	all := make(map[string]tombstone)
	maps.Copy(all, t.records())
	for key, theirs := range other {
		if theirs.Index > all[key].Index {
			all[key] = theirs
		}
	}

	merged := newTombstones()
	oldestFirst := func(a, b string) int { return cmp.Compare(all[a].Index, all[b].Index) }
	for _, key := range slices.SortedFunc(maps.Keys(all), oldestFirst) {
		merged.add(key, all[key])
	}
	return merged
}

// apply returns what a record has gained since its job was forgotten, and false if that is nothing.
func (t *tombstones) apply(r record) (record, bool) {
	e := t.byKey[r.Key]
	if e == nil {
		return r, true
	}

	forgotten := e.Value.(keyedTombstone)
	if r.RunIndex < forgotten.Index {
		r.Run = nil
		r.RunIndex = 0
	}
	if r.SuccessAt < forgotten.At {
		r.SuccessAt = 0
	}
	return r, r.SeenIndex >= forgotten.Index
}

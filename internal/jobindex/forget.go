package jobindex

import (
	"cmp"
	"maps"
	"slices"
)

// maxTombstones bounds the tombstones. One is needed only until every member has applied its note.
const maxTombstones = 1000

// tombstones keep forgotten jobs, by key, from returning with the records of a member that has missed or ignored the note.
type tombstones map[string]tombstone

type tombstone struct {
	Index uint64 `json:"index"` // of the note in the log
	At    int64  `json:"at"`
}

// Forget removes a job. A later run lists it again, without its earlier runs.
func (x *Index) Forget(key string, now int64) {
	if j := x.jobs[key]; j != nil {
		x.drop(j)
		x.doubt([]byte(key), j.Marker.EndedAt) // a caller that was away may have missed that marker
	}
	x.forgotten.merge(tombstones{key: {x.Through, now}})
}

func (t tombstones) merge(other tombstones) {
	for key, theirs := range other {
		if theirs.Index > t[key].Index {
			t[key] = theirs
		}
	}

	if surplus := len(t) - maxTombstones; surplus > 0 {
		oldestFirst := slices.SortedFunc(maps.Keys(t), func(a, b string) int { return cmp.Compare(t[a].Index, t[b].Index) })
		for _, key := range oldestFirst[:surplus] {
			delete(t, key)
		}
	}
}

// apply returns what a record has gained since its job was forgotten, and false if that is nothing.
func (t tombstones) apply(r record) (record, bool) {
	forgotten, ok := t[r.Key]
	if !ok {
		return r, true
	}

	if r.RunIndex < forgotten.Index {
		r.Run = nil
		r.RunIndex = 0
	}
	if r.SuccessAt < forgotten.At {
		r.SuccessAt = 0
	}
	return r, r.SeenIndex >= forgotten.Index
}

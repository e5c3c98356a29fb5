package jobindex

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
)

const (
	// MaxEncodedBytes exceeds the stored form of a full index, even if its keys and labels are the longest and random.
	MaxEncodedBytes = 64 << 20
	// maxRecordsBytes exceeds the JSON of a full index, even if every byte of its keys and labels is escaped.
	maxRecordsBytes = 384 << 20
)

// Records are a copy of an index, for a file or for another member.
type Records struct {
	coverage
	Cluster      [16]byte             `json:"cluster"` // only in a file: the ID of the cluster whose log they cover
	Jobs         []record             `json:"jobs"`
	Unrecorded   [cellCount]int64     `json:"unrecorded"`
	MarkersSince *int64               `json:"markers_since"` // nil in the records of release 0.19
	Evictions    evictions            `json:"evictions,omitzero"`
	Forgotten    map[string]tombstone `json:"forgotten,omitempty"`
}

// Records returns a copy of the index.
func (x *Index) Records() *Records {
	r := &Records{coverage: x.coverage, Jobs: make([]record, 0, len(x.jobs)), Unrecorded: x.unrecorded, MarkersSince: new(x.markersSince)}
	r.Evictions = evictions{At: x.evictions.At, Prefix: x.evictions.Prefix}
	r.Forgotten = x.forgotten.records()
	for _, j := range x.jobs {
		r.Jobs = append(r.Jobs, j.record)
	}
	return r
}

// Encode returns the stored form of the records.
func (r *Records) Encode() []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_ = json.NewEncoder(w).Encode(r) // it has only plain values, and a buffer takes every write
	_ = w.Close()
	return b.Bytes()
}

// DecodeRecords is the inverse of [Records.Encode].
func DecodeRecords(data []byte) (*Records, error) {
	var text []byte
	unzipped, err := gzip.NewReader(bytes.NewReader(data))
	if err == nil {
		text, err = io.ReadAll(io.LimitReader(unzipped, maxRecordsBytes)) // only its end verifies the checksum
	}

	r := new(Records)
	if err == nil {
		err = json.Unmarshal(text, r)
	}
	if err != nil {
		return nil, fmt.Errorf("decode the records of jobs: %w", err)
	}

	if r.MarkersSince == nil {
		for i := range r.Jobs {
			r.Jobs[i].Unranked = !r.Jobs[i].Scheduled
		}
	}
	return r, nil
}

// Index returns the index that the records are a copy of.
func (r *Records) Index() *Index {
	x := NewIndex()
	x.coverage = r.coverage
	x.Merge(r)
	return x
}

// Merge adds the records of another member of the same cluster. If entries of the log lie between those that the two
// cover, it does nothing and returns false.
func (x *Index) Merge(other *Records) bool {
	if other.Through < x.After || other.After > x.Through {
		return false
	}

	if other.After <= x.After && other.Since != 0 {
		x.After = other.After
		x.Since = other.Since
	}
	if other.Through > x.Through {
		x.Through = other.Through
		x.Latest = other.Latest
	}
	x.evictions.merge(other.Evictions)
	x.forgotten = x.forgotten.mergedWith(other.Forgotten)
	x.markersSince = max(x.markersSince, *cmp.Or(other.MarkersSince, &other.Latest))

	merged := x.mergeJobs(other)
	for i, at := range other.Unrecorded {
		x.unrecorded[i] = max(x.unrecorded[i], at)
	}

	// Inserting the jobs again, oldest first, restores the order of eviction.
	clear(x.jobs)
	x.sorted = byKey{}
	x.scheduled = newPool(MaxScheduled)
	x.unscheduled = newPool(MaxUnscheduled)
	for _, r := range slices.SortedFunc(maps.Values(merged), func(a, b record) int { return cmp.Compare(a.SeenIndex, b.SeenIndex) }) {
		x.put(&job{record: r})
	}
	return true
}

// mergeJobs returns the jobs of both sides, by key. A side that lacks a job contributes the cell of its key.
func (x *Index) mergeJobs(other *Records) map[string]record {
	ours := make(map[string]record, len(x.jobs))
	for key, j := range x.jobs {
		if r, remains := x.forgotten.apply(j.record); remains {
			ours[key] = r
		}
	}

	merged := make(map[string]record, len(ours))
	for key, r := range ours {
		r.UnrecordedAt = max(r.UnrecordedAt, other.Unrecorded[cellOf([]byte(key))])
		merged[key] = r
	}
	for _, r := range other.Jobs {
		theirs, remains := x.forgotten.apply(r)
		own, isShared := ours[r.Key]
		switch {
		case remains && isShared:
			merged[r.Key] = theirs.merge(own)
		case remains:
			theirs.UnrecordedAt = max(theirs.UnrecordedAt, x.unrecorded[cellOf([]byte(r.Key))])
			merged[r.Key] = theirs
		}
	}
	return merged
}

// merge combines two members' records of one job.
func (r record) merge(other record) record {
	if other.outranks(&r) {
		r, other = other, r
	}
	if r.outranks(&other) && !r.Inherited { // other has runs that r's member would have ignored
		other = record{group: r.group, Unranked: r.Unranked, RunToken: other.RunToken, RunStartedAt: other.RunStartedAt, Marker: other.Marker}
	}

	if other.SeenIndex > r.SeenIndex {
		r.see(other.Identity, other.SeenIndex)
		r.EarlierSuccessAt = other.EarlierSuccessAt
	}
	if other.RunToken > r.RunToken {
		r.RunToken = other.RunToken
		r.RunStartedAt = other.RunStartedAt
	}
	r.Unranked = r.Unranked && other.Unranked

	twoRuns := r.Run != nil && other.Run != nil && r.RunIndex != other.RunIndex
	r.Repeated = r.Repeated || other.Repeated || twoRuns
	if other.RunIndex > r.RunIndex {
		r.Run = other.Run
		r.RunIndex = other.RunIndex
	}

	if other.Marker.EndedAt > r.Marker.EndedAt {
		r.Marker = other.Marker
	}

	r.SuccessAt = max(r.SuccessAt, other.SuccessAt)
	r.UnrecordedAt = max(r.UnrecordedAt, other.UnrecordedAt)
	return r
}

package history

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
	"sort"

	"github.com/holdfast-lock/holdfast/fsm"
)

// run is a range of consecutive tokens that were granted at the same time.
type run struct {
	first       uint64
	at          int64
	count, live uint32 // live: those still in the table
}

// starts knows when the grants in the table began. It has at most 4/3 as many runs as there are grants.
type starts struct {
	runs []run // by first token
	dead int   // runs without a live grant
}

// add records a grant. Tokens must increase.
func (s *starts) add(token uint64, at int64) {
	if s.dead == len(s.runs) { // also drops the saved runs if the log is replayed from its beginning
		s.runs = s.runs[:0]
		s.dead = 0
	}

	if n := len(s.runs); n > 0 {
		r := &s.runs[n-1]
		consecutive := r.first+uint64(r.count) == token
		if consecutive && r.at == at && r.live > 0 {
			r.count++
			r.live++
			return
		}
	}
	s.runs = append(s.runs, run{first: token, at: at, count: 1, live: 1})
}

// shift moves all starts along with a step of the wall clock, which keeps the durations right.
func (s *starts) shift(step int64) {
	if step == 0 {
		return
	}
	for i := range s.runs {
		s.runs[i].at += step
	}
}

// find returns the run of a token, or nil.
func (s *starts) find(token uint64) *run {
	i := sort.Search(len(s.runs), func(i int) bool { return s.runs[i].first > token }) - 1
	if i < 0 || token-s.runs[i].first >= uint64(s.runs[i].count) {
		return nil
	}
	return &s.runs[i]
}

// startOf returns when a grant that is in the table began.
func (s *starts) startOf(token uint64) (at int64, known bool) {
	if r := s.find(token); r != nil && r.live > 0 {
		return r.at, true
	}
	return 0, false
}

// remove records that a grant of r has left the table. It invalidates r.
func (s *starts) remove(r *run) {
	r.live--
	if r.live > 0 {
		return
	}

	// Compacting takes linear time, so it waits until over a quarter of the runs are dead.
	s.dead++
	if 4*s.dead > len(s.runs) {
		s.compact()
	}
}

// compact drops the dead runs, and frees the capacity that a burst of grants has left.
func (s *starts) compact() {
	s.runs = slices.DeleteFunc(s.runs, func(r run) bool { return r.live == 0 })
	s.dead = 0
	if cap(s.runs) > 4*len(s.runs)+1024 {
		s.runs = slices.Clone(s.runs)
	}
}

// recount keeps the runs of the grants in a table that was restored from a snapshot.
func (s *starts) recount(table *fsm.Table) {
	if len(s.runs) == 0 {
		return
	}

	for i := range s.runs {
		s.runs[i].live = 0
	}

	frozen := table.Freeze()
	defer frozen.Release()
	frozen.Grants(func(g fsm.Grant) bool {
		if r := s.find(g.Token); r != nil {
			r.live++
		}
		return true
	})
	s.compact()
}

// encode returns the content of the starts file.
func (s *starts) encode() []byte {
	b := make([]byte, 4, 4+6*len(s.runs)) // begins with the place of the checksum
	var prev run
	for _, r := range s.runs {
		if r.live > 0 {
			b = binary.AppendUvarint(b, r.first-prev.first)
			b = binary.AppendUvarint(b, uint64(r.count))
			b = binary.AppendUvarint(b, uint64(r.at-prev.at))
			prev = r
		}
	}

	binary.BigEndian.PutUint32(b, crc32.Checksum(b[4:], crcTable))
	return b
}

// decodeStarts returns the saved runs, or none if data is corrupt. They count as dead until recount.
func decodeStarts(data []byte) (s starts) {
	if len(data) < 4 || crc32.Checksum(data[4:], crcTable) != binary.BigEndian.Uint32(data) {
		return s
	}

	var r run
	for d := (decoder{b: data[4:]}); len(d.b) > 0; {
		r.first += d.number()
		r.count = uint32(d.number())
		r.at += int64(d.number())
		s.runs = append(s.runs, r)
	}
	s.dead = len(s.runs)
	return s
}

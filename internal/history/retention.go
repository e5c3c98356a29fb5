package history

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
)

// ownerLen is the length of a segment's owner, which is a hash because an identity is not a safe file name.
const ownerLen = 16

func ownerOf(identity string) string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(identity)))[:ownerLen]
}

// trim shrinks a stream to at most limit bytes. The rows of its oldest segment move to their identities' archives.
// Those share half of the limit, and the largest loses its oldest rows first.
func (w *writer) trim(stream int, limit int64) error {
	s := &w.streams[stream]
	for sizeOf(s.segments)+sizeOf(s.archives) > limit {
		if sizeOf(s.archives) > limit/2 {
			if err := w.remove(stream, &s.archives, oldestOfLargest(s.archives)); err != nil {
				return err
			}
			continue
		}

		// Remove the segment before archiving its rows, so that they never take space twice.
		oldest := s.segments[0]
		data, _ := os.ReadFile(w.path(stream, oldest)) // what cannot be read is a gap
		if err := w.remove(stream, &s.segments, 0); err != nil {
			return err
		}

		maxSize := min(limit/64, maxSegmentBytes)
		for identity, blocks := range splitByIdentity(data) {
			next := segment{owner: ownerOf(identity), after: oldest.after}
			w.warn(w.archive(stream, next, blocks, maxSize))
		}
	}
	return nil
}

// remove deletes the file of the segment at position i, and takes it out of the list.
func (w *writer) remove(stream int, list *[]segment, i int) error {
	if err := os.Remove(w.path(stream, (*list)[i])); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	*list = slices.Delete(*list, i, i+1)
	return nil
}

// oldestOfLargest returns the index of the first segment of the owner with the most bytes.
func oldestOfLargest(archives []segment) int {
	sizes := make(map[string]int64)
	largest := ""
	for _, s := range archives {
		sizes[s.owner] += s.size
		if sizes[s.owner] > sizes[largest] {
			largest = s.owner
		}
	}
	return slices.IndexFunc(archives, func(s segment) bool { return s.owner == largest })
}

// archive appends blocks to the newest segment of next's owner if that stays within maxSize, or else creates next.
func (w *writer) archive(stream int, next segment, blocks []byte, maxSize int64) error {
	s := &w.streams[stream]
	size := int64(len(blocks))
	if i, _ := slices.BinarySearchFunc(s.archives, next, compareSegments); i > 0 {
		last := &s.archives[i-1]
		// An earlier process may have left a torn tail, and blocks behind that could not be read.
		extendable := last.owner == next.owner && last.intact
		hasRoom := last.size+size <= maxSize
		if extendable && hasRoom && w.extend(stream, last, blocks) {
			return nil
		}
	}
	return w.create(stream, &s.archives, next, blocks)
}

// splitByIdentity returns a segment's blocks once for each identity, with only its rows. It drops rows without one.
func splitByIdentity(data []byte) map[string][]byte {
	encoded := make(map[string][]byte)
	blocks, _ := parseBlocks(data)
	for _, b := range blocks {
		parts := make(map[string]*excerpt)
		b.eachRow(func(r *rawRow) {
			if len(r.identity) == 0 {
				return
			}

			p := parts[string(r.identity)]
			if p == nil {
				p = &excerpt{block: block{after: b.after, through: b.through, from: b.from, to: b.to}}
				parts[string(r.identity)] = p
			}
			p.add(r)
		})

		for identity, p := range parts {
			encoded[identity] = p.finish().appendTo(encoded[identity])
		}
	}
	return encoded
}

// quietRows returns the rows of those identities in b that take the least space, and about limit bytes together.
func quietRows(b *block, limit int) *block {
	const entryHeader = 16 // at worst, each row is an entry
	sizes := make(map[string]int)
	b.eachRow(func(r *rawRow) { sizes[string(r.identity)] += entryHeader + len(r.encoded) + len(r.by) })

	// Keep the identities that fit, smallest first.
	bySize := func(x, y string) int { return cmp.Or(cmp.Compare(sizes[x], sizes[y]), cmp.Compare(x, y)) }
	for _, identity := range slices.SortedFunc(maps.Keys(sizes), bySize) {
		limit -= sizes[identity]
		if limit < 0 {
			delete(sizes, identity)
		}
	}

	var quiet excerpt
	b.eachRow(func(r *rawRow) {
		if sizes[string(r.identity)] > 0 {
			quiet.add(r)
		}
	})
	return quiet.finish()
}

// An excerpt builds a block from all rows that some identities have in another.
type excerpt struct {
	block
	entry rowWriter
	index uint64 // of entry
	at    int64
}

func (e *excerpt) add(r *rawRow) {
	if e.index != r.index {
		e.finish()
		e.index = r.index
		e.at = r.at
	}
	e.entry.copyRow(r)
}

// finish moves the rows of the current entry to the block, and returns that.
func (e *excerpt) finish() *block {
	e.entry.moveTo(&e.block, e.index, e.at)
	return &e.block
}

package fsm

import (
	"math"
	"slices"
	"strings"
	"time"
)

const (
	// shardBits: 60 grants a shard at a million, so that an entry of 100
	// operations right after a freeze copies 6,000 grants at most.
	shardBits  = 14
	shardCount = 1 << shardBits

	// spare is for how many grants a shard makes room at a time, at least.
	spare = 4

	// never is the deadline of a shard without grants.
	never = time.Duration(math.MaxInt64)
)

// shardOf is where the grant of a key is, by the key's hash.
func shardOf(hash uint32) uint32 { return (hash ^ hash>>shardBits) & (shardCount - 1) }

// shard is a part of the table: grants in columns, in no order. No grant
// is an object of its own, so the garbage collector has next to nothing to follow. To look
// through 60 hashes, in four cache lines, is as fast as a map and takes a third of its memory.
// A shard whose generation is older than the table's is shared with a frozen view and
// copied before its first change. A nil shard is empty.
type shard struct {
	// A frozen view reads none of these three.
	text     *strings.Builder // where keys grows
	deadline time.Duration    // the earliest of its grants
	pos      uint32           // in the deadline heap, where it is while it has grants

	gen     uint64
	hashes  []uint32 // of the keys
	rows    []row
	holders []*holder
	keys    string // one after the other, also some that have gone; only added to, so views share it
}

// row is the numbers of a grant, in 32 bytes.
type row struct {
	token, owner uint64
	deadline     time.Duration
	keyAt        uint32 // in shard.keys
	keyLen       uint16
	lease        uint8 // seconds
}

// holder is what grants say of who has them. Many share one.
type holder struct{ label, addr, identity string }

func (sh *shard) key(i int) string { return sh.keys[sh.rows[i].keyAt:][:sh.rows[i].keyLen] }

// index is the place of a key's grant, -1 if there is none.
func (sh *shard) index(hash uint32, key string) int {
	if sh != nil {
		for i, h := range sh.hashes {
			if h == hash && sh.key(i) == key {
				return i
			}
		}
	}
	return -1
}

// at is the grant at a place. Who keeps its key keeps all of the shard's in memory.
func (sh *shard) at(i int) held {
	r := &sh.rows[i]
	return held{key: sh.key(i), token: r.token, owner: r.owner, deadline: r.deadline, lease: r.lease, holder: sh.holders[i]}
}

// add makes a place for a key that has none, for set to fill.
func (sh *shard) add(hash uint32, key string) int {
	if !strings.HasSuffix(sh.keys, key) { // a lock that comes and goes is there from last time
		if sh.text.Len()+len(key) > sh.text.Cap() {
			sh.packKeys(spare * len(key))
		}
		sh.text.WriteString(key)
		sh.keys = sh.text.String()
	}
	sh.hashes = append(room(sh.hashes), hash)
	sh.rows = append(room(sh.rows), row{deadline: never, keyAt: uint32(len(sh.keys) - len(key)), keyLen: uint16(len(key))})
	sh.holders = append(room(sh.holders), nil)
	return len(sh.rows) - 1
}

// packKeys writes the keys anew without those that have gone, with room for so many bytes more.
func (sh *shard) packKeys(size int) {
	for i := range sh.rows {
		size += int(sh.rows[i].keyLen)
	}
	sh.text.Reset()
	sh.text.Grow(size + size/16)
	for i := range sh.rows {
		key := sh.key(i)
		sh.rows[i].keyAt = uint32(sh.text.Len())
		sh.text.WriteString(key)
	}
	sh.keys = sh.text.String()
}

// set puts a grant in the place of its key.
func (sh *shard) set(i int, g *held) {
	r := &sh.rows[i]
	was := r.deadline
	r.token, r.owner, r.deadline, r.lease = g.token, g.owner, g.deadline, g.lease
	sh.holders[i] = g.holder
	sh.deadline = min(sh.deadline, g.deadline)
	sh.without(was)
}

func (sh *shard) remove(i int) {
	was := sh.rows[i].deadline
	sh.hashes, sh.rows, sh.holders = cut(sh.hashes, i), cut(sh.rows, i), cut(sh.holders, i)
	sh.without(was)
	if cap(sh.rows) > 4*len(sh.rows)+2*spare { // the memory of a crowd that has left
		sh.copyColumns()
		sh.packKeys(0)
	}
}

// without sets the shard's deadline right after one of its grants' has gone.
func (sh *shard) without(deadline time.Duration) {
	if deadline != sh.deadline {
		return
	}
	earliest := never
	for i := range sh.rows {
		earliest = min(earliest, sh.rows[i].deadline)
	}
	sh.deadline = earliest
}

// copyColumns gives the shard columns that are its own, and no larger than need be.
func (sh *shard) copyColumns() {
	sh.hashes, sh.rows, sh.holders = slices.Clone(sh.hashes), slices.Clone(sh.rows), slices.Clone(sh.holders)
}

// room returns s with room for one more. It is made in small steps: with a million
// grants, half of what doubling would take stood empty.
func room[T any](s []T) []T {
	if len(s) < cap(s) {
		return s
	}
	return append(slices.Grow([]T(nil), len(s)+len(s)/16+spare), s...)
}

// cut takes an element out; the last gets its place.
func cut[T any](s []T, i int) []T {
	last := len(s) - 1
	s[i] = s[last]
	clear(s[last:])
	return s[:last]
}

package fsm

import (
	"math"
	"slices"
	"time"
)

const (
	// shardBits: 60 grants a shard at a million, so that an entry of 100
	// operations right after a freeze copies 6,000 grants at most.
	shardBits  = 14
	shardCount = 1 << shardBits

	// never is the deadline of a shard without grants.
	never = time.Duration(math.MaxInt64)
)

// shardOf is where the grant of a key is, by the key's hash.
func shardOf(hash uint32) uint32 { return (hash ^ hash>>shardBits) & (shardCount - 1) }

// shard is a part of the table: grants in columns, in the order in which their keys came. No grant
// is an object of its own, so the garbage collector has next to nothing to follow. To look
// through 60 hashes, in four cache lines, is as fast as a map and takes a third of its memory.
// A shard whose generation is older than the table's is shared with a frozen view and
// copied before its first change. A nil shard is empty.
type shard struct {
	// A frozen view reads neither of these two.
	deadline time.Duration // the earliest of its grants
	pos      uint32        // in the deadline heap, where it is while it has grants

	gen     uint64
	hashes  []uint32 // of the keys
	rows    []row
	holders []*holder
	keys    []byte // one after the other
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

// key is the key at a place, until the shard changes.
func (sh *shard) key(i int) []byte { return sh.keys[sh.rows[i].keyAt:][:sh.rows[i].keyLen] }

// index is the place of a key's grant, -1 if there is none.
func (sh *shard) index(hash uint32, key string) int {
	if sh != nil {
		for i, h := range sh.hashes {
			if h == hash && string(sh.key(i)) == key {
				return i
			}
		}
	}
	return -1
}

// at is the grant at a place, whose key the caller has as a string.
func (sh *shard) at(i int, key string) held {
	r := &sh.rows[i]
	return held{key: key, token: r.token, owner: r.owner, deadline: r.deadline, lease: r.lease, holder: sh.holders[i]}
}

// add makes a place for a key that has none, for set to fill.
func (sh *shard) add(hash uint32, key string) int {
	sh.hashes = append(room(sh.hashes, 1), hash)
	sh.rows = append(room(sh.rows, 1), row{deadline: never, keyAt: uint32(len(sh.keys)), keyLen: uint16(len(key))})
	sh.holders = append(room(sh.holders, 1), nil)
	sh.keys = append(room(sh.keys, len(key)), key...)
	return len(sh.rows) - 1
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

// remove closes the gap that a grant leaves. Locks that come and go are at the end, where there is little to move.
func (sh *shard) remove(i int) {
	gone := sh.rows[i]
	sh.hashes, sh.rows, sh.holders = cut(sh.hashes, i, 1), cut(sh.rows, i, 1), cut(sh.holders, i, 1)
	sh.keys = cut(sh.keys, int(gone.keyAt), int(gone.keyLen))
	for ; i < len(sh.rows); i++ {
		sh.rows[i].keyAt -= uint32(gone.keyLen)
	}
	sh.without(gone.deadline)
	if cap(sh.rows) > 4*len(sh.rows)+8 {
		sh.copyColumns() // the memory of a crowd that has left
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
	sh.hashes, sh.rows, sh.holders, sh.keys = slices.Clone(sh.hashes), slices.Clone(sh.rows), slices.Clone(sh.holders), slices.Clone(sh.keys)
}

// room returns s with room for n more. It is made in small steps: with a million
// grants, half of what doubling would take stood empty.
func room[T any](s []T, n int) []T {
	if len(s)+n <= cap(s) {
		return s
	}
	return append(slices.Grow([]T(nil), len(s)+len(s)/16+4*n), s...)
}

func cut[T any](s []T, at, n int) []T { return slices.Delete(s, at, at+n) }

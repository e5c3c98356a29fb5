package fsm

import (
	"math"
	"slices"
	"strings"
	"time"
)

const (
	// shardBits gives about 60 grants per shard at one million grants, so an entry of 100 operations
	// applied right after a Freeze copies about 6,000 grants at most.
	shardBits  = 14
	shardCount = 1 << shardBits

	// minGrowth is the minimum number of grants by which a shard's capacity grows.
	minGrowth = 4

	// spareKeyBytes is how far a key buffer may exceed textBytes of its keys.
	spareKeyBytes = 5 * MaxKeyLen / 2

	// noDeadline is the deadline of an empty shard.
	noDeadline = time.Duration(math.MaxInt64)
)

// shardOf maps a key's hash to its shard index.
func shardOf(hash uint32) uint32 { return (hash ^ hash>>shardBits) & (shardCount - 1) }

// shard is one partition of the table. It stores unordered grants in columns rather than as individual
// objects, so the garbage collector has almost no pointers to trace. Lookup is a linear scan: 60
// hashes span four cache lines, which is as fast as a map and takes a third of the memory.
//
// Shards are copy-on-write. A shard whose generation is older than the table's is shared with a Frozen
// view and is copied before its first modification. A nil shard is empty.
type shard struct {
	// Frozen views do not read these four fields.
	text     *strings.Builder // backing buffer of keys
	deadline time.Duration    // earliest deadline of any grant in the shard
	keyBytes uint32           // total length of the rows' keys
	pos      uint32           // index in the deadline heap; valid while the shard is not empty

	gen uint64 // state.gen when the shard was created or copied

	// The columns have one element per grant, at the same index.
	hashes  []uint32 // of key and slot; see Table.find
	rows    []row
	leases  []lease
	holders []*holder

	keys string // concatenated keys, including removed ones; append-only, so views can share it
}

// row holds the fixed-size fields of a grant in 32 bytes.
type row struct {
	token, owner uint64
	deadline     time.Duration
	keyAt        uint32 // offset in shard.keys
	keyLen       uint16
	slot         uint16
}

func (sh *shard) key(i int) string { return sh.keys[sh.rows[i].keyAt:][:sh.rows[i].keyLen] }

// index returns the index of the row with this hash and key, or -1.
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

// at returns the grant in row i. Its key is a substring of sh.keys, so retaining it keeps all of the
// shard's keys in memory.
func (sh *shard) at(i int) grantRecord {
	r := &sh.rows[i]
	return grantRecord{key: sh.key(i), token: r.token, owner: r.owner, deadline: r.deadline, slot: r.slot,
		lease: sh.leases[i], holder: sh.holders[i]}
}

// add appends a row and returns its index. The caller fills it with set.
func (sh *shard) add(hash uint32, key string) int {
	// Make sh.keys end with the key. It already does if the same key is locked repeatedly.
	if !strings.HasSuffix(sh.keys, key) {
		if sh.text.Len()+len(key) > sh.text.Cap() {
			sh.compactKeys(min(minGrowth*len(key), MaxKeyLen))
		}
		sh.text.WriteString(key)
		sh.keys = sh.text.String()
	}
	keyAt := len(sh.keys) - len(key)

	sh.hashes = append(reserve(sh.hashes), hash)
	sh.rows = append(reserve(sh.rows), row{deadline: noDeadline, keyAt: uint32(keyAt), keyLen: uint16(len(key))})
	sh.leases = append(reserve(sh.leases), 0)
	sh.holders = append(reserve(sh.holders), nil)
	sh.keyBytes += uint32(len(key))
	return len(sh.rows) - 1
}

// compactKeys rebuilds the key buffer without the removed keys and with at least spare bytes of free capacity.
func (sh *shard) compactKeys(spare int) {
	// Reset abandons the old buffer instead of reusing it, so sh.keys and the views can still read it.
	size := spare + int(sh.keyBytes)
	sh.text.Reset()
	sh.text.Grow(size + size/16)

	for i := range sh.rows {
		key := sh.key(i)
		sh.rows[i].keyAt = uint32(sh.text.Len())
		sh.text.WriteString(key)
	}
	sh.keys = sh.text.String()
}

// set stores g in row i, which must be the row of its key and slot.
func (sh *shard) set(i int, g *grantRecord) {
	r := &sh.rows[i]
	oldDeadline := r.deadline
	r.token = g.token
	r.owner = g.owner
	r.deadline = g.deadline
	r.slot = g.slot
	sh.leases[i] = g.lease
	sh.holders[i] = g.holder

	sh.deadline = min(sh.deadline, g.deadline)
	sh.updateDeadline(oldDeadline)
}

func (sh *shard) remove(i int) {
	oldDeadline := sh.rows[i].deadline
	sh.keyBytes -= uint32(sh.rows[i].keyLen)
	sh.hashes = swapRemove(sh.hashes, i)
	sh.rows = swapRemove(sh.rows, i)
	sh.leases = swapRemove(sh.leases, i)
	sh.holders = swapRemove(sh.holders, i)
	sh.updateDeadline(oldDeadline)

	// Keep the spare capacity within what Table.Bytes counts.
	columnsOversized := cap(sh.rows) > len(sh.rows)+len(sh.rows)/3+2*minGrowth
	if columnsOversized {
		sh.copyColumns()
		sh.compactKeys(0)
	} else if sh.text.Cap() > textBytes(int(sh.keyBytes))+spareKeyBytes {
		sh.compactKeys(0)
	}
}

// updateDeadline recomputes the shard's deadline, if needed, after a grant with the given deadline was
// removed or overwritten.
func (sh *shard) updateDeadline(deadline time.Duration) {
	if deadline != sh.deadline { // that grant was not the earliest
		return
	}

	earliest := noDeadline
	for i := range sh.rows {
		earliest = min(earliest, sh.rows[i].deadline)
	}
	sh.deadline = earliest
}

// copyColumns replaces the columns with private copies without excess capacity.
func (sh *shard) copyColumns() {
	sh.hashes = slices.Clone(sh.hashes)
	sh.rows = slices.Clone(sh.rows)
	sh.leases = slices.Clone(sh.leases)
	sh.holders = slices.Clone(sh.holders)
}

// reserve returns s with capacity for one more element. It grows s in small steps because doubling
// left half of the allocated memory unused at one million grants.
func reserve[T any](s []T) []T {
	if len(s) < cap(s) {
		return s
	}
	return append(slices.Grow([]T(nil), len(s)+len(s)/16+minGrowth), s...)
}

// swapRemove removes s[i] by moving the last element into its place.
func swapRemove[T any](s []T, i int) []T {
	last := len(s) - 1
	s[i] = s[last]
	clear(s[last:])
	return s[:last]
}

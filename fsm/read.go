package fsm

import (
	"encoding/binary"
	"hash/fnv"
	"strings"
	"time"
)

// Lookup returns the grant stored for key, or the oldest if there are several. The grant may have expired
// without having been removed yet, so the caller must compare Deadline with its own view of the cluster
// clock.
func (t *Table) Lookup(key string) (Grant, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return found(t.findOldest(key))
}

// Extended reports whether an extended operation (see Op.Extended) has ever been executed.
func (t *Table) Extended() bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.state.extended()
}

// extended reports whether markExtended has been called. The flag needs no field in snapshots, because only those of
// the extended version store longestLease.
func (s *state) extended() bool { return s.longestLease != 0 }

// markExtended records that an extended operation has been executed.
func (s *state) markExtended() { s.longestLease = max(s.longestLease, MaxLease) }

// LongestLease returns the longest lease or delayed release so far, and at least MaxLease.
func (t *Table) LongestLease() time.Duration {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return max(t.state.longestLease, MaxLease)
}

// ValueBytes returns the total length of the values of all grants.
func (t *Table) ValueBytes() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.state.valueBytes
}

// Len returns the number of grants in the table, including expired ones not yet removed.
func (t *Table) Len() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.state.grants
}

// Clock returns the cluster clock.
func (t *Table) Clock() time.Duration {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.state.clock
}

// Epoch returns the log index of the latest Takeover, or 0 before the first.
func (t *Table) Epoch() uint64 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.state.epoch
}

// AppliedIndex returns the log index of the last applied entry.
func (t *Table) AppliedIndex() uint64 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.state.applied
}

// LastToken returns the token counter: the last token granted, or the token floor if that is higher.
func (t *Table) LastToken() uint64 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.state.lastToken
}

// Leader returns the latest Takeover.
func (t *Table) Leader() Takeover {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.state.leader
}

// ClusterID returns the cluster ID, which is zero before the first Takeover.
func (t *Table) ClusterID() [16]byte {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.state.clusterID
}

// NextDeadline returns the earliest deadline of any grant, or false if the table is empty.
func (t *Table) NextDeadline() (time.Duration, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if len(t.heap) == 0 {
		return 0, false
	}
	return t.heap[0].deadline, true
}

// Due identifies a grant whose lease has expired.
type Due struct {
	Key   string
	Token uint64
}

// Due returns up to limit grants whose deadline is at or before the cluster time now, in no particular
// order. It omits those for which skip, unless it is nil, returns true. skip runs under the table's read
// lock and must not call methods of the table.
func (t *Table) Due(now time.Duration, limit int, skip func(Due) bool) []Due {
	t.mu.RLock()
	defer t.mu.RUnlock()

	var due []Due
	t.heap.due(0, now, func(sh *shard) bool {
		for i := range sh.rows {
			if len(due) >= limit {
				return false
			}
			if sh.rows[i].deadline > now {
				continue
			}
			d := Due{sh.key(i), sh.rows[i].token}
			if skip == nil || !skip(d) {
				// The key is a substring of the shard's keys, and would keep all of them in memory.
				due = append(due, Due{strings.Clone(d.Key), d.Token})
			}
		}
		return true
	})
	return due
}

// Hash returns a digest of the entire replicated state. It does not depend on the order in which
// grants were inserted or are stored.
func (t *Table) Hash() uint64 {
	f := t.Freeze()
	defer f.Release()
	return f.Hash()
}

// Hash returns the digest of the view. See Table.Hash.
func (f *Frozen) Hash() uint64 { return f.PacedHash(func() {}) }

// hashChunkBytes is how many bytes of grants PacedHash hashes between two pauses.
const hashChunkBytes = 64 << 10

// PacedHash is Hash, but calls pause at regular intervals of its work.
//
// Nodes of different releases compare the result, so it must not change for a state that they both can hold.
func (f *Frozen) PacedHash(pause func()) uint64 {
	s := &f.state
	var sum uint64
	var sincePause int
	buf := make([]byte, 0, 1024)
	f.Grants(func(g Grant) bool {
		h := fnv.New64a()
		buf = appendGrant(buf[:0], &g, s.baseVersion())
		_, _ = h.Write(buf)
		sum += mix(h.Sum64()) // addition is commutative, and grants are unordered

		sincePause += len(buf)
		if sincePause >= hashChunkBytes {
			sincePause = 0
			pause()
		}
		return true
	})

	h := fnv.New64a()
	buf = appendHeader(buf[:0], s)
	buf = binary.BigEndian.AppendUint64(buf, sum)
	_, _ = h.Write(buf)
	return h.Sum64()
}

// mix spreads a hash over all bits before it is summed (SplitMix64's finaliser).
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

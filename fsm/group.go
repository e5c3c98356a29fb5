package fsm

import (
	"cmp"
	"math/bits"
	"slices"
	"sort"
)

// group indexes the grants of a key whose holders have limits above 1. The grants themselves are in the
// shards, so a group is derived state: it is not in views or snapshots, and is rebuilt as they are loaded.
// An exclusive grant needs no group, because it is alone and in slot 0.
type group struct {
	Occupancy
	// members is sorted by token. Tokens only increase, so a grant appends. A removal leaves a tombstone,
	// and tombstones are dropped once they are the majority. The first member is never a tombstone.
	members  []member
	slots    []uint64 // bitmap of the occupied slots
	fullTo   int      // the words of slots before this index are full
	checksum uint64   // sum of the members' fingerprints
}

type member struct {
	token, owner uint64
	slot         uint16
	removed      bool
}

// search returns the index of the first member whose token is not below token.
func (g *group) search(token uint64) (int, bool) {
	// Unlike slices.BinarySearchFunc, sort.Search is inlined with its predicate.
	i := sort.Search(len(g.members), func(i int) bool { return g.members[i].token >= token })
	return i, i < len(g.members) && g.members[i].token == token
}

// slotOf returns the slot of the holder with this token.
func (g *group) slotOf(token uint64) (uint16, bool) {
	i, found := g.search(token)
	if !found || g.members[i].removed {
		return 0, false
	}
	return g.members[i].slot, true
}

// freeSlot returns the lowest unoccupied slot.
func (g *group) freeSlot() uint16 {
	for ; g.fullTo < len(g.slots); g.fullTo++ {
		if free := ^g.slots[g.fullTo]; free != 0 {
			return uint16(64*g.fullTo + bits.TrailingZeros64(free))
		}
	}
	return uint16(64 * g.fullTo)
}

func (g *group) add(r *grantRecord) {
	i := len(g.members)
	if i > 0 && g.members[i-1].token >= r.token { // only a restored grant
		i, _ = g.search(r.token)
	}
	g.members = slices.Insert(g.members, i, member{token: r.token, owner: r.owner, slot: r.slot})
	for len(g.slots) <= int(r.slot/64) {
		g.slots = append(g.slots, 0)
	}
	g.slots[r.slot/64] |= 1 << (r.slot % 64)
	g.Add(r.holder.limit)
	g.checksum += r.fingerprint()
}

func (g *group) remove(r *grantRecord) {
	i, _ := g.search(r.token)
	g.members[i].removed = true
	g.slots[r.slot/64] &^= 1 << (r.slot % 64)
	g.fullTo = min(g.fullTo, int(r.slot/64))
	g.Remove(r.holder.limit)
	g.checksum -= r.fingerprint()
	for len(g.members) > 0 && g.members[0].removed {
		g.members = g.members[1:]
	}
	if len(g.members) > 2*g.holders {
		g.members = slices.DeleteFunc(g.members, func(m member) bool { return m.removed })
	}
}

// sortByToken orders grants so that adding them to their groups only appends.
func sortByToken(grants []grantRecord) {
	slices.SortStableFunc(grants, func(a, b grantRecord) int { return cmp.Compare(a.token, b.token) })
}

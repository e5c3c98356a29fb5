package fsm

import (
	"cmp"
	"math/bits"
	"slices"
	"sort"
	"strings"
)

// group indexes the grants of a key whose holders have limits above 1. The grants themselves are in the
// shards, so a group is derived state: it is not in views or snapshots, and is rebuilt as they are loaded.
// A grant that is alone and in slot 0, as an exclusive one always is, has no group.
type group struct {
	Occupancy
	// members is sorted by token. Tokens only increase, so a grant appends. A removal leaves a tombstone,
	// and tombstones are dropped once they are the majority.
	members  []member
	first    int      // index of the first member that is not a tombstone
	slots    []uint64 // bitmap of the occupied slots
	fullTo   int      // the words of slots before this index are full
	checksum uint64   // sum of the members' fingerprints
	// owners is nil while there are fewer than indexedMembers, which are scanned instead.
	owners map[uint64]ownerGrants
}

type member struct {
	token, owner uint64
	slot         uint16
	removed      bool
}

// ownerGrants describes the members with one owner.
type ownerGrants struct {
	oldest uint64 // the lowest of their tokens
	n      int
}

const (
	indexedMembers = 128 // see group.owners
	slotsPerWord   = 64  // in group.slots
)

// The memory of a group and its parts.
const (
	groupBytes      = 224 // a group and its entry in Table.groups
	memberBytes     = 24
	slotWordBytes   = 8
	limitCountBytes = 8
	ownerBytes      = 64 // an entry in group.owners
)

// bytes returns the memory of the group for key.
func (g *group) bytes(key string) int {
	n := groupBytes + textBytes(len(key)) +
		memberBytes*cap(g.members) + slotWordBytes*cap(g.slots) + limitCountBytes*cap(g.limits)
	if g.owners != nil {
		n += ownerBytes * len(g.members) // the map keeps the space of tombstones too
	}
	return n
}

// join adds a shared grant, which is in its shard already, to the group of its key.
func (t *Table) join(r *grantRecord) {
	grp := t.groups.m[r.key]
	switch {
	case grp != nil:
		t.memory.bytes -= grp.bytes(r.key) // it is counted again below, at its new size
	case r.slot == 0: // the only holder needs no group
		return
	default:
		grp = new(group)
		t.groups.put(strings.Clone(r.key), grp) // the key may alias an entry or a shard's keys
		// A holder in slot 0 was alone until now, and so in no group.
		if at, alone := t.find(r.key, 0); at.occupied() {
			grp.add(&alone)
		}
	}

	grp.add(r)
	t.memory.bytes += grp.bytes(r.key)
}

// leave removes a shared grant from the group of its key.
func (t *Table) leave(r *grantRecord) {
	grp := t.groups.m[r.key]
	if grp == nil {
		return
	}

	t.memory.bytes -= grp.bytes(r.key)
	grp.remove(r)

	// Without a group, lookups try only slot 0. A last holder in another slot therefore keeps its group.
	aloneInSlot0 := grp.Len() == 1 && grp.oldest().slot == 0
	if grp.Len() == 0 || aloneInSlot0 {
		t.groups.delete(r.key)
	} else {
		t.memory.bytes += grp.bytes(r.key)
	}
}

// admits applies the grant rule to a request with this limit, for a key that has the given holder.
func (t *Table) admits(held *grantRecord, limit uint32) bool {
	if grp := t.groups.m[held.key]; grp != nil {
		return grp.Admits(limit) && grp.Len() < MaxHolders
	}
	// Without a group, held is the only holder, so both limits must allow two.
	return held.shared() && limit > 1
}

// freeSlot returns the lowest unoccupied slot of a key that has a holder.
func (t *Table) freeSlot(key string) uint16 {
	if grp := t.groups.m[key]; grp != nil {
		return grp.freeSlot()
	}
	return 1 // without a group, the only holder is in slot 0
}

func (g *group) oldest() member { return g.members[g.first] }

// search returns the index of the first member whose token is not below token, and whether it has that token. The
// member may be a tombstone.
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

// slotOfOwner returns the slot of the oldest holder with this owner.
func (g *group) slotOfOwner(owner uint64) (uint16, bool) {
	if g.owners != nil {
		return g.slotOf(g.owners[owner].oldest) // an unknown owner yields noToken, which no member has
	}
	m, ok := g.scanOwner(owner, g.first)
	return m.slot, ok
}

// scanOwner returns the first member with this owner at or after an index.
func (g *group) scanOwner(owner uint64, from int) (member, bool) {
	for _, m := range g.members[from:] {
		if m.owner == owner && !m.removed {
			return m, true
		}
	}
	return member{}, false
}

// freeSlot returns the lowest unoccupied slot.
func (g *group) freeSlot() uint16 {
	for ; g.fullTo < len(g.slots); g.fullTo++ {
		if free := ^g.slots[g.fullTo]; free != 0 {
			return uint16(slotsPerWord*g.fullTo + bits.TrailingZeros64(free))
		}
	}
	return uint16(slotsPerWord * g.fullTo)
}

func (g *group) add(r *grantRecord) {
	i := len(g.members)
	if i > 0 && g.members[i-1].token >= r.token { // only a restored grant can be out of token order
		i, _ = g.search(r.token)
	}
	m := member{token: r.token, owner: r.owner, slot: r.slot}
	g.members = slices.Insert(g.members, i, m)
	g.first = min(g.first, i)

	word := int(r.slot / slotsPerWord)
	for len(g.slots) <= word {
		g.slots = append(g.slots, 0)
	}
	g.slots[word] |= 1 << (r.slot % slotsPerWord)

	g.Add(r.holder.limit)
	g.checksum += r.fingerprint()

	if g.owners != nil {
		g.addOwner(m)
	} else {
		g.indexOwners()
	}
}

func (g *group) addOwner(m member) {
	o := g.owners[m.owner]
	if o.oldest == noToken || m.token < o.oldest {
		o.oldest = m.token
	}
	o.n++
	g.owners[m.owner] = o
}

// indexOwners rebuilds owners, or drops it if there are few enough members to scan.
func (g *group) indexOwners() {
	g.owners = nil
	if len(g.members) < indexedMembers {
		return
	}

	g.owners = make(map[uint64]ownerGrants)
	for _, m := range g.members {
		if !m.removed {
			g.addOwner(m)
		}
	}
}

// remove replaces the member for r, which must be in the group, with a tombstone.
func (g *group) remove(r *grantRecord) {
	i, _ := g.search(r.token)
	g.members[i].removed = true

	word := int(r.slot / slotsPerWord)
	g.slots[word] &^= 1 << (r.slot % slotsPerWord)
	g.fullTo = min(g.fullTo, word)

	g.Remove(r.holder.limit)
	g.checksum -= r.fingerprint()

	if o := g.owners[r.owner]; o.n <= 1 {
		delete(g.owners, r.owner) // does nothing if owners is nil
	} else {
		if o.oldest == r.token {
			next, _ := g.scanOwner(r.owner, i)
			o.oldest = next.token
		}
		g.owners[r.owner] = ownerGrants{o.oldest, o.n - 1}
	}

	for g.first < len(g.members) && g.members[g.first].removed {
		g.first++
	}
	mostlyTombstones := len(g.members) > 2*g.holders
	if mostlyTombstones {
		g.compact()
	}
}

// compact drops the tombstones, and the capacity that the group is unlikely to need again.
func (g *group) compact() {
	g.members = slices.DeleteFunc(g.members, func(m member) bool { return m.removed })
	g.first = 0

	oversized := cap(g.members) > 4*len(g.members)+minGrowth
	if oversized {
		for len(g.slots) > 0 && g.slots[len(g.slots)-1] == 0 {
			g.slots = g.slots[:len(g.slots)-1]
		}
		g.members = slices.Clone(g.members)
		g.slots = slices.Clone(g.slots)
		g.limits = slices.Clone(g.limits)
	}

	g.indexOwners()
}

// sortByToken orders grants so that adding them to their groups only appends.
func sortByToken(grants []grantRecord) {
	slices.SortStableFunc(grants, func(a, b grantRecord) int { return cmp.Compare(a.token, b.token) })
}

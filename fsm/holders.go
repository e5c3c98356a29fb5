package fsm

import (
	"slices"
	"time"
)

// Like Lookup, the methods in this file also return grants that have expired but have not been removed.

// LookupToken returns the grant of key that has this token.
func (t *Table) LookupToken(key string, token uint64) (Grant, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return found(t.findToken(key, token))
}

// LookupOwner returns the oldest grant of key whose acquire had this owner.
func (t *Table) LookupOwner(key string, owner uint64) (Grant, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	var slot uint16
	if grp := t.groups.m[key]; grp != nil {
		var ok bool
		if slot, ok = grp.slotOfOwner(owner); !ok {
			return Grant{}, false
		}
	}
	at, g := t.find(key, slot)
	if g.owner != owner {
		return Grant{}, false
	}
	return found(at, g)
}

func found(at position, g grantRecord) (Grant, bool) {
	if !at.occupied() {
		return Grant{}, false
	}
	return g.grant(), true
}

// Holders is a page of a key's holders.
type Holders struct {
	Grants []Grant // in token order
	More   bool    // there are holders after the last of Grants
	Count  int     // all holders of the key
	// Version identifies the set of holders and which of them are released. It is never 0, and it is the
	// same on every replica.
	Version uint64
}

// Holders returns at most limit holders of key whose tokens are above after.
func (t *Table) Holders(key string, after uint64, limit int) Holders {
	t.mu.RLock()
	defer t.mu.RUnlock()
	var h Holders
	var members []member
	if grp := t.groups.m[key]; grp != nil {
		i, _ := grp.search(after)
		members = grp.members[max(i, grp.first):]
		h.Count = grp.Len()
		h.Version = grp.checksum
	} else if at, g := t.find(key, 0); at.occupied() {
		members = []member{{token: g.token}}
		h.Count = 1
		h.Version = g.fingerprint()
	}
	h.Version |= 1
	for _, m := range members {
		if m.removed || m.token <= after {
			continue
		}
		h.More = len(h.Grants) >= limit
		if h.More {
			break
		}
		_, g := t.find(key, m.slot)
		h.Grants = append(h.Grants, g.grant())
	}
	return h
}

// Occupancy returns a copy of what the grant rule would count for key at the cluster time now.
func (t *Table) Occupancy(key string, now time.Duration) Occupancy {
	return t.OccupancyFor(key, now, MaxHolders)
}

// OccupancyFor is Occupancy for a caller that will remove at most this many holders from the copy. Its cost
// depends on that number and not on the key's holders.
func (t *Table) OccupancyFor(key string, now time.Duration, removals int) Occupancy {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if grp := t.groups.m[key]; grp != nil {
		n := min(len(grp.limits), removals+1) // the removals cannot take all of these
		return Occupancy{holders: grp.holders, limits: slices.Clone(grp.limits[:n]), partial: n < len(grp.limits)}
	}
	var o Occupancy
	if at, g := t.find(key, 0); at.occupied() && (g.shared() || g.deadline > now) {
		o.Add(g.holder.limit)
	}
	return o
}

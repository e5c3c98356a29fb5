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

	var slot uint16 // without a group, the only holder is in slot 0
	if grp := t.groups.m[key]; grp != nil {
		var ok bool
		slot, ok = grp.slotOfOwner(owner)
		if !ok {
			return Grant{}, false
		}
	}

	at, g := t.find(key, slot)
	if g.owner != owner {
		return Grant{}, false
	}
	return found(at, g)
}

// found converts the results of Table.find and its variants to those of a lookup method.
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

	var page Holders
	var members []member
	if grp := t.groups.m[key]; grp != nil {
		i, _ := grp.search(after)
		members = grp.members[max(i, grp.first):]
		page.Count = grp.Len()
		page.Version = grp.checksum
	} else if at, g := t.find(key, 0); at.occupied() {
		members = []member{{token: g.token}}
		page.Count = 1
		page.Version = g.fingerprint()
	}
	page.Version |= 1 // the client protocol forbids version 0 in a reply

	for _, m := range members {
		if m.removed || m.token <= after {
			continue
		}
		page.More = len(page.Grants) >= limit
		if page.More {
			break
		}
		_, g := t.find(key, m.slot)
		page.Grants = append(page.Grants, g.grant())
	}
	return page
}

// Occupancy returns a copy of what the grant rule would count for key at the cluster time now. The caller may remove
// at most removals holders from the copy. The cost depends on that number and not on the key's holders.
func (t *Table) Occupancy(key string, now time.Duration, removals int) Occupancy {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if grp := t.groups.m[key]; grp != nil {
		// The grant rule needs only the smallest limit. Each removal can eliminate at most one, so the smallest that
		// remains is among the first removals+1.
		n := min(len(grp.limits), removals+1)
		return Occupancy{holders: grp.holders, limits: slices.Clone(grp.limits[:n]), partial: n < len(grp.limits)}
	}

	// As in Table.grant, a shared grant counts until it is removed, and an exclusive one until its deadline.
	var o Occupancy
	at, g := t.find(key, 0)
	counts := at.occupied() && (g.shared() || g.deadline > now)
	if counts {
		o.Add(g.holder.limit)
	}
	return o
}

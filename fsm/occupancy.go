package fsm

import (
	"cmp"
	"slices"
)

// Occupancy counts the holders of one key by their limits. It implements the grant rule, for the table
// and for a leader that plans grants. The zero value describes a free key.
type Occupancy struct {
	holders int
	limits  []limitCount // ascending; callers rarely disagree, so there are few
	partial bool         // limits omits the highest ones; see Table.Occupancy
}

type limitCount struct {
	limit, holders uint32
}

// Len returns the number of holders.
func (o *Occupancy) Len() int { return o.holders }

// Admits reports whether a request with this limit may be granted: afterwards, the number of holders
// must not exceed the smallest limit among them.
func (o *Occupancy) Admits(limit uint32) bool {
	return uint64(o.holders) < uint64(min(limit, o.smallestLimit()))
}

func (o *Occupancy) smallestLimit() uint32 {
	if len(o.limits) == 0 {
		return Unlimited
	}
	return o.limits[0].limit
}

// Add counts one more holder.
func (o *Occupancy) Add(limit uint32) {
	i, found := o.search(limit)
	if !found {
		o.limits = slices.Insert(o.limits, i, limitCount{limit: limit})
	}
	o.limits[i].holders++
	o.holders++
}

// Remove discounts a holder with this limit, if there is one.
func (o *Occupancy) Remove(limit uint32) {
	i, found := o.search(limit)
	if !found {
		if o.partial { // the limit may be one of those omitted
			o.holders--
		}
		return
	}

	o.holders--
	o.limits[i].holders--
	if o.limits[i].holders == 0 {
		o.limits = slices.Delete(o.limits, i, i+1)
	}
}

func (o *Occupancy) search(limit uint32) (int, bool) {
	return slices.BinarySearchFunc(o.limits, limit, func(c limitCount, limit uint32) int {
		return cmp.Compare(c.limit, limit)
	})
}

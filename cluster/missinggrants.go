package cluster

import (
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
)

// A restore can end with an unknown outcome, so repeating it must not add a shared holder twice. The state
// machine cannot see that, because an earlier restore may have given the holder a new token, and its rules
// are fixed by the released log format. The leader therefore stages only the grants that its table lacks.

// acquireID identifies the acquire behind a grant: the connection, the request's number and its terms. A
// restore preserves all of these, but not always the token or the slot.
type acquireID struct {
	owner                        uint64
	addr, label, identity, value string
	limit                        uint32
}

func acquireIDOf(g fsm.Grant) acquireID {
	return acquireID{owner: g.Owner, addr: g.Addr, label: g.Label, identity: g.Identity, value: g.Value, limit: g.Limit}
}

// missingGrants returns those of a backup's grants that have no active counterpart in table, in their order.
// The backup's tokens must be distinct. The result reuses saved.
func missingGrants(table *fsm.Table, saved []fsm.Grant) []fsm.Grant {
	held := map[string][]fsm.Grant{} // the saved grants of the keys that have holders
	for _, g := range saved {
		if _, ok := table.Lookup(g.Key); ok {
			held[g.Key] = append(held[g.Key], g)
		}
	}

	present := map[uint64]bool{} // by token in the backup
	clock := table.Clock()
	for key, grants := range held {
		current := table.Holders(key, 0, fsm.MaxHolders).Grants
		active := slices.DeleteFunc(current, func(g fsm.Grant) bool { return g.Deadline <= clock })
		markPresent(present, grants, active)
	}

	return slices.DeleteFunc(saved, func(g fsm.Grant) bool { return present[g.Token] })
}

// markPresent pairs the saved grants of one key with its current ones, and marks the tokens of the saved
// grants that have a partner. A partner has the same acquireID, and is either the grant itself, with its
// token, or a copy whose lease is no shorter. A client may reuse an owner, so acquireIDs can repeat, and each
// current grant stands for at most one saved grant.
func markPresent(present map[uint64]bool, saved, current []fsm.Grant) {
	acquireIDs := make(map[uint64]acquireID, len(saved))
	for _, g := range saved {
		acquireIDs[g.Token] = acquireIDOf(g)
	}

	// First pair the grants that have kept their tokens. Any other current grant may be a copy.
	copies := map[acquireID][]time.Duration{} // their leases, ascending
	for _, g := range current {
		if o, ok := acquireIDs[g.Token]; ok && o == acquireIDOf(g) {
			present[g.Token] = true
		} else {
			copies[acquireIDOf(g)] = append(copies[acquireIDOf(g)], g.Lease)
		}
	}
	for _, leases := range copies {
		slices.Sort(leases)
	}

	// Give each remaining saved grant the shortest copy that is long enough, which leaves the longer ones to others.
	for _, g := range saved {
		leases := copies[acquireIDOf(g)]
		i, _ := slices.BinarySearch(leases, g.Lease)
		if i < len(leases) && !present[g.Token] {
			present[g.Token] = true
			copies[acquireIDOf(g)] = slices.Delete(leases, i, i+1)
		}
	}
}

package adminapi

import (
	"fmt"
	"strings"
	"time"
)

// LockList is the body of /v1/locks: the first page of matching grants, sorted by key and then by token.
type LockList struct {
	Node string `json:"node"`
	// Stale is true if this node is not the leader. The list then reflects what the node has applied so
	// far, and Waiters is unknown. LeaderAdminAddr, if known, is where to get the leader's list.
	Stale           bool   `json:"stale"`
	LeaderAdminAddr string `json:"leader_admin_addr"`
	AppliedIndex    uint64 `json:"applied_index"`
	ClusterClockMS  int64  `json:"cluster_clock_ms"`
	Total           int    `json:"total"` // matching grants, including those beyond the limit
	Truncated       bool   `json:"truncated"`
	Locks           []Lock `json:"locks"`
}

// Lock is one grant. A key with several holders has a Lock for each. Token and Owner are strings because some
// JSON parsers lose precision above 2^53.
type Lock struct {
	Key            string `json:"key"`
	Token          string `json:"token"`
	Owner          string `json:"owner"`
	HolderIdentity string `json:"holder_identity"` // authenticated identity of the holder; empty without authentication
	HolderLabel    string `json:"holder_label"`    // label of the holder's session; may be empty
	HolderAddr     string `json:"holder_addr"`
	LeaseMS        int64  `json:"lease_ms"`
	RemainingMS    int64  `json:"remaining_ms"` // rounded up, by the applied cluster clock
	Waiters        *int   `json:"waiters"`      // of the key, so the same for all its holders; null if unknown

	Limit    int    `json:"limit"` // the most holders that this one tolerates; 0 if Shared
	Shared   bool   `json:"shared"`
	Slot     int    `json:"slot"`
	Value    string `json:"value"`
	Released bool   `json:"released"` // by a delayed release; LeaseMS is then the delay

	// AgeMS is the time since the grant if AgeExact is set, and otherwise a lower bound.
	AgeMS    int64 `json:"age_ms,omitempty"`
	AgeExact bool  `json:"age_exact,omitempty"`

	ValueHidden bool `json:"value_hidden,omitempty"` // it has a value, which the caller may not query
}

// Mode describes for display how the key is held. It is empty for an exclusive lock that is not released.
func (l Lock) Mode() string {
	var parts []string
	if l.Shared {
		parts = append(parts, "shared", fmt.Sprint("slot ", l.Slot))
	} else if l.Limit > 1 {
		parts = append(parts, fmt.Sprint("limit ", l.Limit), fmt.Sprint("slot ", l.Slot))
	}
	if l.Released {
		parts = append(parts, "released")
	}
	return strings.Join(parts, ", ")
}

// Left returns the remaining lease, formatted for display.
func (l Lock) Left() string { return formatDuration(time.Duration(l.RemainingMS) * time.Millisecond) }

// Queue returns Waiters, or 0 if it is unknown.
func (l Lock) Queue() int {
	if l.Waiters == nil {
		return 0
	}
	return *l.Waiters
}

// Digest is the body of /v1/digest. Nodes at the same applied index have the same digest, unless the
// state of one of them is corrupt.
type Digest struct {
	Node         string `json:"node"`
	AppliedIndex uint64 `json:"applied_index"`
	Digest       string `json:"digest"` // of the whole replicated state, 16 hex digits

	// Configuration is a hash of the members that raft uses, 16 hex digits. It is the same on all nodes
	// unless a membership change is in progress.
	Configuration string `json:"configuration"`
}

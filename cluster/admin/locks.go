package admin

import (
	"container/heap"
	"fmt"
	"hash/fnv"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/fsm"
)

// Limits for one page of locks.
const (
	defaultLimit = 100
	maxLimit     = 10_000
	// A list longer than largeList occupies megabytes until the client has read it, so only
	// maxLargeLists of them are served at a time.
	largeList     = 1000
	maxLargeLists = 4
)

// LockList is the body of /v1/locks: the first page of matching locks, sorted by key.
type LockList struct {
	Node string `json:"node"`
	// Stale is true if this node is not the leader. The list then reflects what the node has applied so
	// far, and Waiters is unknown. LeaderAdminAddr, if known, is where to get the leader's list.
	Stale           bool   `json:"stale"`
	LeaderAdminAddr string `json:"leader_admin_addr"`
	AppliedIndex    uint64 `json:"applied_index"`
	ClusterClockMS  int64  `json:"cluster_clock_ms"`
	Total           int    `json:"total"` // matching locks, including those beyond the limit
	Truncated       bool   `json:"truncated"`
	Locks           []Lock `json:"locks"`
}

// Lock is one held key. Token and Owner are strings because some JSON parsers lose precision above
// 2^53.
type Lock struct {
	Key            string `json:"key"`
	Token          string `json:"token"`
	Owner          string `json:"owner"`
	HolderIdentity string `json:"holder_identity"` // authenticated identity of the holder; empty without authentication
	HolderLabel    string `json:"holder_label"`    // label of the holder's session; may be empty
	HolderAddr     string `json:"holder_addr"`
	LeaseMS        int64  `json:"lease_ms"`
	RemainingMS    int64  `json:"remaining_ms"` // rounded up, by the applied cluster clock
	Waiters        *int   `json:"waiters"`      // null if unknown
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

func newLock(g fsm.Grant, clock time.Duration) Lock {
	return Lock{
		Key: g.Key, Token: strconv.FormatUint(g.Token, 10), Owner: strconv.FormatUint(g.Owner, 10),
		HolderIdentity: g.Identity, HolderLabel: g.Label, HolderAddr: g.Addr,
		LeaseMS: g.Lease.Milliseconds(), RemainingMS: ceilMS(g.Deadline - clock),
	}
}

// holder describes the holder of a grant for use in a message.
func holder(g fsm.Grant) string {
	if g.Label == "" {
		return Visible(g.Addr)
	}
	return Visible(g.Label) + " at " + Visible(g.Addr)
}

func (h *handler) locks(w http.ResponseWriter, r *http.Request) {
	if n, _ := strconv.Atoi(r.URL.Query().Get("limit")); n > largeList {
		if !acquireSlot(h.large, w, r) {
			return
		}
		defer releaseSlot(h.large)
	}
	if list, ok := h.listLocks(w, r); ok {
		writeJSON(w, http.StatusOK, list)
	}
}

// listLocks runs the request's lock query. If it returns false it has written the response.
func (h *handler) listLocks(w http.ResponseWriter, r *http.Request) (list LockList, ok bool) {
	query := r.URL.Query()
	prefix, after := query.Get("prefix"), query.Get("after")
	for name, text := range map[string]string{"prefix": prefix, "after": after} {
		if !utf8.ValidString(text) || len(text) > fsm.MaxKeyLen {
			writeError(w, http.StatusBadRequest, "parameter %s must be UTF-8 of at most %d bytes, like a key", name, fsm.MaxKeyLen)
			return list, false
		}
	}
	limit := defaultLimit
	if text := query.Get("limit"); query.Has("limit") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || n > maxLimit {
			writeError(w, http.StatusBadRequest, "parameter limit is %s: use a number from 1 to %d", printable(text), maxLimit)
			return list, false
		}
		limit = n
	}
	if !acquireSlot(h.scan, w, r) {
		return list, false
	}
	defer releaseSlot(h.scan)
	// Read the status before the table, so that a list marked "not stale" is at least as new as the
	// moment at which this node was the leader.
	status := h.cfg.Node.Status()
	view := h.cfg.Locks.Freeze()
	defer view.Release()
	grants, total := firstGrants(view, prefix, after, limit, h.keyFilter(r))
	list = LockList{
		Node: status.NodeID, Stale: status.Role != cluster.RoleLeader, LeaderAdminAddr: status.LeaderAdminAddr,
		AppliedIndex: view.Index(), ClusterClockMS: view.Clock().Milliseconds(),
		Total: total, Truncated: total > len(grants), Locks: make([]Lock, 0, len(grants)),
	}
	waiters := h.waiters(grants, list.Stale)
	for i, g := range grants {
		l := newLock(g, view.Clock())
		if waiters != nil {
			l.Waiters = &waiters[i]
		}
		list.Locks = append(list.Locks, l)
	}
	return list, true
}

// acquireSlot takes a slot of a semaphore. If it returns true the caller must call releaseSlot. On a
// timeout it has written the response.
func acquireSlot(slots chan struct{}, w http.ResponseWriter, r *http.Request) bool {
	select {
	case slots <- struct{}{}:
		return true
	case <-r.Context().Done():
	case <-time.After(writeTimeout / 2):
		writeError(w, http.StatusServiceUnavailable, "too many concurrent requests for locks: try again")
	}
	return false
}

func releaseSlot(slots chan struct{}) { <-slots }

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

func (h *handler) digest(w http.ResponseWriter, r *http.Request) {
	if !acquireSlot(h.scan, w, r) {
		return
	}
	defer releaseSlot(h.scan)
	view := h.cfg.Locks.Freeze()
	defer view.Release()
	status, members := h.cfg.Node.Status(), fnv.New64a()
	for _, m := range status.Members {
		fmt.Fprintln(members, m.NodeID, m.Incarnation, m.PeerAddr, m.Voter)
	}
	writeJSON(w, http.StatusOK, Digest{
		Node: status.NodeID, AppliedIndex: view.Index(),
		Digest: fmt.Sprintf("%016x", view.Hash()), Configuration: fmt.Sprintf("%016x", members.Sum64()),
	})
}

// waiters returns the number of queued acquires for each grant, or nil if that is unknown.
func (h *handler) waiters(grants []fsm.Grant, stale bool) []int {
	if stale || h.cfg.Clients.Alive(aliveTimeout) != nil {
		return nil
	}
	keys := make([]string, len(grants))
	for i, g := range grants {
		keys[i] = g.Key
	}
	return h.cfg.Clients.Waiters(keys)
}

// firstGrants returns the first limit grants in key order, and the total number of matches. A grant
// matches if it has not expired and its key has the prefix, sorts after the given key and is visible.
// At most limit grants are held in memory.
func firstGrants(view *fsm.Frozen, prefix, after string, limit int, visible func(key string) bool) (grants []fsm.Grant, total int) {
	var first maxKeyHeap
	view.Grants(func(g fsm.Grant) bool {
		switch {
		case !strings.HasPrefix(g.Key, prefix), g.Key <= after, g.Deadline <= view.Clock(), !visible(g.Key):
			return true
		}
		total++
		switch {
		case len(first) < limit:
			heap.Push(&first, g)
		case g.Key < first[0].Key:
			first[0] = g
			heap.Fix(&first, 0)
		}
		return true
	})
	slices.SortFunc(first, func(a, b fsm.Grant) int { return strings.Compare(a.Key, b.Key) })
	return first, total
}

// maxKeyHeap is a max-heap by key: the top is the grant to evict when a smaller key arrives.
type maxKeyHeap []fsm.Grant

func (h maxKeyHeap) Len() int           { return len(h) }
func (h maxKeyHeap) Less(i, j int) bool { return h[i].Key > h[j].Key }
func (h maxKeyHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *maxKeyHeap) Push(x any)        { *h = append(*h, x.(fsm.Grant)) }
func (h *maxKeyHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

func ceilMS(d time.Duration) int64 {
	return int64((d + time.Millisecond - 1) / time.Millisecond)
}

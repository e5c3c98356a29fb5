package admin

import (
	"bytes"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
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

func hideValue(l *adminapi.Lock) {
	l.ValueHidden = l.Value != ""
	l.Value = ""
}

func newLock(g fsm.Grant, clock time.Duration) adminapi.Lock {
	l := adminapi.Lock{
		Key:   strings.Clone(g.Key), // it would retain all keys of its shard while a client reads
		Token: strconv.FormatUint(g.Token, 10), Owner: strconv.FormatUint(g.Owner, 10),
		HolderIdentity: g.Identity, HolderLabel: g.Label, HolderAddr: g.Addr,
		LeaseMS: g.Lease.Milliseconds(), RemainingMS: ceilMS(g.Deadline - clock),
		Shared: g.Limit == fsm.Unlimited, Slot: int(g.Slot), Value: g.Value, Released: g.Released,
	}
	if !l.Shared {
		l.Limit = int(g.Limit)
	}
	return l
}

// heldLock is newLock for a grant that is still in the table, and so has an age.
func (h *handler) heldLock(g fsm.Grant, clock time.Duration) adminapi.Lock {
	l := newLock(g, clock)
	age, exact := h.cfg.Monitor.GrantAge(g.Token)
	l.AgeMS = age.Milliseconds()
	l.AgeExact = exact
	return l
}

// holder describes the holder of a grant for use in a message.
func holder(g fsm.Grant) string {
	if g.Label == "" {
		return escape.Text(g.Addr)
	}
	return escape.Text(g.Label) + " at " + escape.Text(g.Addr)
}

func (h *handler) locks(w http.ResponseWriter, r *http.Request) {
	if n, _ := strconv.Atoi(r.URL.Query().Get("limit")); n > largeList {
		if !acquireSlot(h.large, w, r) {
			return
		}
		defer releaseSlot(h.large)
	}

	query, err := parseLockQuery(r.URL.Query())
	if err != nil {
		writeError(w, http.StatusBadRequest, "%v", err)
		return
	}

	list, err := h.listLocks(r, query)
	if err != nil {
		writeError(w, http.StatusServiceUnavailable, "%v", err)
		return
	}
	writeLockList(w, list)
}

// writeLockList is writeJSON, but encodes one lock at a time. With escapes, a whole page can take 100 MB.
func writeLockList(w http.ResponseWriter, list adminapi.LockList) {
	if len(list.Locks) == 0 {
		writeJSON(w, http.StatusOK, list)
		return
	}

	var buf bytes.Buffer
	encode := func(v any, indent string) []byte {
		buf.Reset()
		enc := newEncoder(&buf)
		enc.SetIndent(indent, "  ")
		_ = enc.Encode(v)
		return bytes.TrimSuffix(buf.Bytes(), []byte("\n"))
	}

	// Encode the list without its locks, and cut off the closing brackets, so that the locks can follow.
	locks := list.Locks
	list.Locks = []adminapi.Lock{} // the last field
	w.Header().Set("Content-Type", "application/json")
	head := bytes.TrimSuffix(encode(list, ""), []byte("]\n}"))
	_, err := w.Write(head)

	comma := ""
	for i := 0; i < len(locks) && err == nil; i++ {
		_, err = fmt.Fprintf(w, "%s\n    %s", comma, encode(locks[i], "    "))
		comma = ","
	}
	_, _ = io.WriteString(w, "\n  ]\n}\n")
}

// lockQuery selects one page of grants.
type lockQuery struct {
	prefix string
	after  position // exclusive
	limit  int
}

func parseLockQuery(params url.Values) (lockQuery, error) {
	// Without after_token, the page starts after all the holders of a key.
	q := lockQuery{prefix: params.Get("prefix"), after: position{params.Get("after"), math.MaxUint64}}
	for name, text := range map[string]string{"prefix": q.prefix, "after": q.after.key} {
		if !utf8.ValidString(text) || len(text) > fsm.MaxKeyLen {
			return q, fmt.Errorf("parameter %s must be UTF-8 of at most %d bytes, like a key", name, fsm.MaxKeyLen)
		}
	}

	var err error
	if text := params.Get("after_token"); text != "" {
		if q.after.token, err = strconv.ParseUint(text, 10, 64); err != nil {
			return q, fmt.Errorf("parameter after_token is %s: use the last token of the previous page", printable(text))
		}
		if q.after.key == "" {
			return q, errors.New("parameter after_token needs after: add the last key of the previous page")
		}
	}

	q.limit, err = parseNumber(params, "limit", defaultLimit, 1, maxLimit)
	return q, err
}

// listLocks runs a lock query. It fails only while the node cannot answer.
func (h *handler) listLocks(r *http.Request, query lockQuery) (list adminapi.LockList, err error) {
	err = withSlot(r, h.scan, func() (err error) {
		list, err = h.scanLocks(r, query)
		return err
	})
	return list, err
}

// scanLocks is listLocks for a caller that holds the semaphore handler.scan.
func (h *handler) scanLocks(r *http.Request, query lockQuery) (list adminapi.LockList, err error) {
	// Read the status before the table, so that a list marked "not stale" is at least as new as the
	// moment at which this node was the leader.
	status := h.cfg.Node.Status()
	if err := checkReplayed(status); err != nil {
		return list, err
	}
	leads := status.Role == cluster.RoleLeader

	who, _ := h.identify(r)
	reader := lockReader{identity: who, stranger: h.isStranger(r), prefix: query.prefix}
	page := h.pager.page(reader, query, func(q lockQuery) lockPage {
		view := h.cfg.Locks.Freeze()
		defer view.Release()
		grants, total := firstGrants(view, q, h.keyFilter(r))
		return lockPage{grants: grants, total: total, index: view.Index(), clock: view.Clock(), stale: !leads}
	})
	list = adminapi.LockList{
		Node: status.NodeID, Stale: page.stale || !leads, LeaderAdminAddr: status.LeaderAdminAddr,
		AppliedIndex: page.index, ClusterClockMS: page.clock.Milliseconds(),
		Total: page.total, Truncated: page.total > len(page.grants), Locks: make([]adminapi.Lock, 0, len(page.grants)),
	}

	waiters := h.waiters(page.grants, list.Stale)
	mayQuery := h.queryFilter(r)
	for i, g := range page.grants {
		l := h.heldLock(g, page.clock)
		if !mayQuery(g.Key) {
			hideValue(&l)
		}
		if waiters != nil {
			l.Waiters = &waiters[i]
		}
		list.Locks = append(list.Locks, l)
	}
	return list, nil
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

func (h *handler) digest(w http.ResponseWriter, r *http.Request) {
	if !acquireSlot(h.scan, w, r) {
		return
	}
	defer releaseSlot(h.scan)

	view := h.cfg.Locks.Freeze()
	defer view.Release()
	status := h.cfg.Node.Status()
	members := fnv.New64a()
	for _, m := range status.Members {
		fmt.Fprintln(members, m.NodeID, m.Incarnation, m.PeerAddr, m.Voter)
	}

	writeJSON(w, http.StatusOK, adminapi.Digest{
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

func ceilMS(d time.Duration) int64 {
	return int64((d + time.Millisecond - 1) / time.Millisecond)
}

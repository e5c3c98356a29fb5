package verify

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// Kind is the type of an operation.
type Kind string

// Acquire, Release and Keep (renew) are protocol requests. Write and Read access a Resource with a
// token.
const (
	Acquire Kind = "acquire"
	Release Kind = "release"
	Keep    Kind = "keep"
	Write   Kind = "write"
	Read    Kind = "read"
)

// Unlimited is the limit of a read lock.
const Unlimited uint32 = wire.Unlimited

// Result is the outcome of an operation as the client saw it.
type Result string

const (
	Unknown     Result = "unknown"      // no reply: it may have been executed, or may still be
	NotExecuted Result = "not executed" // redirected or refused
	Acquired    Result = "acquired"
	Timeout     Result = "timeout"
	Busy        Result = "busy"
	Released    Result = "released"
	Kept        Result = "kept"
	NotHeld     Result = "not held"
	Accepted    Result = "accepted"    // an access that the Resource accepted
	TurnedAway  Result = "turned away" // an access that the Resource rejected
)

// Op is one request, sent once. Its times are offsets from the start of the history, on the recording
// process's monotonic clock.
type Op struct {
	Client int           `json:"client"`
	Server string        `json:"server,omitempty"` // the node it was sent to
	Kind   Kind          `json:"kind"`
	Key    string        `json:"key"`
	Token  uint64        `json:"token,string,omitempty"` // sent with the request, or returned by an acquire
	Owner  uint64        `json:"owner,string,omitempty"` // of an acquire; 0 if not known
	Wait   time.Duration `json:"wait,omitempty"`         // of an acquire
	Lease  time.Duration `json:"lease,omitempty"`        // of an acquire or keep
	Limit  uint32        `json:"limit,omitempty"`        // of an acquire: the most holders that it tolerates; 0 means 1
	Slot   uint32        `json:"slot,omitempty"`         // returned by an acquire, or written to
	Delay  time.Duration `json:"delay,omitempty"`        // of a release: how long the key stays taken
	// AlreadyWaited is how long an acquire claims to have waited before. A new leader queues it that much
	// earlier.
	AlreadyWaited time.Duration `json:"already_waited,omitempty"`

	Call   time.Duration `json:"call"`   // read before the request was sent
	Return time.Duration `json:"return"` // read after the reply arrived, or when the client gave up
	// Queued is a time by which the server had certainly queued an acquire, because it answered a
	// request sent after it; 0 if unknown.
	Queued time.Duration `json:"queued,omitempty"`
	Waited time.Duration `json:"waited,omitempty"` // the wait that the grant reports, rounded down
	// Cancelled is read before an acquire's first cancel was sent; 0 if none was.
	Cancelled time.Duration `json:"cancelled,omitempty"`

	Result Result `json:"result"`
	// GaveUp marks an Unknown result whose session was still open: the client reached its timeout and
	// closed the session.
	GaveUp bool `json:"gave_up,omitempty"`
}

func (o *Op) String() string {
	s := fmt.Sprintf("client %d at %v to %v: %s %q", o.Client, o.Call.Round(time.Millisecond), o.Return.Round(time.Millisecond), o.Kind, o.Key)
	if o.Token != 0 {
		s += fmt.Sprintf(" token %d", o.Token)
	}
	if o.Lease != 0 {
		s += fmt.Sprintf(" lease %v", o.Lease)
	}
	if o.Limit > 1 {
		s += " " + describeLimit(o.Limit)
	}
	sharedGrant := o.Limit > 1 && o.Result == Acquired
	if o.Slot != 0 || sharedGrant {
		s += fmt.Sprintf(" slot %d", o.Slot)
	}
	if o.Delay != 0 {
		s += fmt.Sprintf(" delay %v", o.Delay)
	}
	return s + " -> " + string(o.Result)
}

func describeLimit(limit uint32) string {
	if limit == Unlimited {
		return "shared"
	}
	return fmt.Sprint("limit ", max(limit, 1))
}

// limit returns the most holders that an acquire tolerates, itself included.
func (o *Op) limit() uint32 { return max(o.Limit, 1) }

// arrived returns the earliest time by which an acquire can have been ordered in its queue.
func (o *Op) arrived() time.Duration { return o.Call - o.AlreadyWaited }

// granted returns the earliest time at which an acquire can have been granted. The server measures
// Waited from when it read the request, which was after Call.
func (o *Op) granted() time.Duration { return o.Call + o.Waited }

// Fault is an injected fault and the interval in which it was active.
type Fault struct {
	Kind string        `json:"kind"`
	Node string        `json:"node"`
	From time.Duration `json:"from"`
	To   time.Duration `json:"to"`
	// Stalls reports that the fault blocked the node or its replies without closing any session.
	Stalls bool `json:"stalls,omitempty"`
	// FailOver reports that the fault caused a change of leader.
	FailOver bool `json:"fail_over,omitempty"`
}

// History is a recorded run. Its operations are in order of return.
type History struct {
	Ops    []Op    `json:"ops"`
	Faults []Fault `json:"faults"`
	// Strange lists protocol violations that belong to no operation, such as an unsolicited reply or a
	// malformed frame.
	Strange []string `json:"strange,omitempty"`
}

// Recorder collects a history. It is safe for concurrent use.
type Recorder struct {
	start time.Time

	mu  sync.Mutex
	h   History // without Ops
	ops [][]Op  // in chunks, so that Add never blocks to copy one large slice
}

const chunkOps = 4096

// NewRecorder returns a Recorder whose clock starts now.
func NewRecorder() *Recorder { return &Recorder{start: time.Now()} }

// Now returns the time since the start of the history.
func (r *Recorder) Now() time.Duration { return time.Since(r.start) }

// Time converts an offset in the history to a time.Time.
func (r *Recorder) Time(d time.Duration) time.Time { return r.start.Add(d) }

// Add records an operation that has returned.
func (r *Recorder) Add(op Op) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if n := len(r.ops); n == 0 || len(r.ops[n-1]) == chunkOps {
		r.ops = append(r.ops, make([]Op, 0, chunkOps))
	}
	last := &r.ops[len(r.ops)-1]
	*last = append(*last, op)
}

// AddFault records a fault that has ended.
func (r *Recorder) AddFault(f Fault) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.h.Faults = append(r.h.Faults, f)
}

// AddStrange records a protocol violation.
func (r *Recorder) AddStrange(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.h.Strange = append(r.h.Strange, fmt.Sprintf(format, args...))
}

// History returns everything recorded so far.
func (r *Recorder) History() *History {
	h, _ := r.Since(0)
	return h
}

// Since returns the history without its first n operations, and the total number of operations. It holds
// the mutex only briefly, so it can be called under load without delaying clients.
func (r *Recorder) Since(n int) (h *History, all int) {
	r.mu.Lock()
	h = &History{Faults: slices.Clone(r.h.Faults), Strange: slices.Clone(r.h.Strange)}
	parts := slices.Clone(r.ops) // recorded operations are immutable
	r.mu.Unlock()

	for _, part := range parts {
		all += len(part)
		if n < all {
			skipped := max(0, len(part)-(all-n)) // those among the first n
			h.Ops = append(h.Ops, part[skipped:]...)
		}
	}

	// Clients read the clock before they call Add, so they may record out of order.
	slices.SortStableFunc(h.Ops, func(a, b Op) int { return cmp.Compare(a.Return, b.Return) })
	return h, all
}

// byKey groups the operations by key, each group in call order.
func (h *History) byKey() map[string][]*Op {
	keys := map[string][]*Op{}
	for i := range h.Ops {
		op := &h.Ops[i]
		keys[op.Key] = append(keys[op.Key], op)
	}

	for _, ops := range keys {
		slices.SortStableFunc(ops, func(a, b *Op) int { return cmp.Compare(a.Call, b.Call) })
	}
	return keys
}

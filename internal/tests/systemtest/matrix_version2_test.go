package systemtest

import (
	"slices"
	"testing"

	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/internal/testutil/spectest"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/wire"
)

// The further states of a key in version 2, by the column headers of the specification.
const (
	room       = "room"
	noRoom     = "no room"
	roomQueued = "room, others wait"
	delayed    = "delayed"
)

const (
	matrixLimit   = 3
	matrixDelayMS = 600_000 // longer than any lease here, so that the two can be told apart
)

// holdersCell is one request of version 2 on a key in one state.
type holdersCell struct {
	*testing.T
	state, key string
	c, other   *Conn   // c sends the request; other sets up the state and observes it
	before     listing // the key before the request
	exact      wire.Holder
	request    wire.Request
}

// newHoldersCell puts a key into the given state. Where there is room, it is in slot 1. The exact token
// is that of the newest holder.
func newHoldersCell(t *testing.T, n *Node, state string) *holdersCell {
	x := &holdersCell{T: t, state: state, key: "matrix"}
	if x.c, _ = n.Dial2(); state == follower {
		return x
	}
	x.other, _ = n.Dial2()
	switch state {
	case delayed:
		token := x.other.Lock(x.key, 60)
		answer(x.other, wire.Request{Op: wire.OpReleaseAfter, Token: token, DelayMS: matrixDelayMS, Text: []byte(x.key)}, wire.OpReleased)
	case room, noRoom, roomQueued:
		var tokens [matrixLimit]uint64
		for i := range tokens {
			tokens[i] = answer(x.other, extendedAcquire(x.key, matrixLimit, 0), wire.OpGranted).Token
		}
		if state != noRoom {
			x.other.Release(x.key, tokens[1])
		}
		if state == roomQueued {
			n.Dial().Queue(x.key, 60, 30, 1)
		}
	}
	if x.before = list(x, x.other, x.key); len(x.before.holders) > 0 {
		x.exact = x.before.holders[len(x.before.holders)-1]
	}
	return x
}

// requestFor returns the request that a row of the table names.
func (x *holdersCell) requestFor(row string) wire.Request {
	req, ok := map[string]wire.Request{
		"`X` wait = 0":          extendedAcquire(x.key, matrixLimit, 0),
		"`X` wait > 0":          extendedAcquire(x.key, matrixLimit, 3_600_000),
		"`A` wait = 0":          {Op: wire.OpAcquire, Lease: 30},
		"`L` exact token":       {Op: wire.OpKeepExt, LeaseMS: 300_500, Token: x.exact.Token},
		"`L` other token":       {Op: wire.OpKeepExt, LeaseMS: 300_500, Token: otherToken},
		"`D` exact token":       {Op: wire.OpReleaseAfter, DelayMS: matrixDelayMS, Token: x.exact.Token},
		"`D` other token":       {Op: wire.OpReleaseAfter, DelayMS: matrixDelayMS, Token: otherToken},
		"`R` exact token":       {Op: wire.OpRelease, Token: x.exact.Token},
		"`Q`":                   {Op: wire.OpQuery},
		"`F` owner of a holder": {Op: wire.OpFind, Holder: x.exact.Owner},
		"`F` other owner":       {Op: wire.OpFind, Holder: newOwner()},
		"`W` other version":     {Op: wire.OpHolders, WaitMS: 3_600_000, HoldersVersion: x.before.HoldersVersion + 2},
		"`W` current version":   {Op: wire.OpHolders, WaitMS: 3_600_000, HoldersVersion: x.before.HoldersVersion},
	}[row]
	if !ok {
		x.Fatalf("the request %s is specified and not tested", row)
	}
	req.Text = []byte(x.key)
	return req
}

// holdersChecks has a check for each text that a cell may contain.
var holdersChecks = map[string]func(*holdersCell){
	"`G`, slot 0":           func(x *holdersCell) { x.granted(wire.OpGranted, 0) },
	"`G`, lowest free slot": func(x *holdersCell) { x.granted(wire.OpGranted, 1) },
	"`A`":                   func(x *holdersCell) { x.granted(wire.OpAcquired, 0) },
	"`T`":                   func(x *holdersCell) { x.unchangedBy(wire.OpTimeout) },
	"`N`":                   func(x *holdersCell) { x.unchangedBy(wire.OpNotHeld) },
	"`M`":                   func(x *holdersCell) { answer(x.c, x.request, wire.OpMoved) },
	"`S`, token 0":          func(x *holdersCell) { x.describes(wire.Holder{}) },
	"`S`, oldest holder":    func(x *holdersCell) { x.describes(x.before.holders[0]) },
	"`S`, that holder":      func(x *holdersCell) { x.describes(x.exact) },
	"`K`":                   (*holdersCell).kept,
	"`R`":                   (*holdersCell).released,
	"`R`, still listed":     (*holdersCell).stillListed,
	"`O`":                   (*holdersCell).listed,
	"queues":                (*holdersCell).queues,
	"waits":                 (*holdersCell).waits,
}

// expectKey checks the key's holders, apart from their remaining time, and its number of waiters.
func (x *holdersCell) expectKey(waiters uint32, want ...wire.Holder) listing {
	x.Helper()
	got := list(x, x.other, x.key)
	if got.Waiters != waiters || !sameHolders(got.holders, want) {
		x.Fatalf("holders %+v and %d waiters, want %+v and %d", got.holders, got.Waiters, want, waiters)
	}
	if sameHolders(want, x.before.holders) != (got.HoldersVersion == x.before.HoldersVersion) {
		x.Fatalf("version %x for %+v, and %x for %+v", got.HoldersVersion, want, x.before.HoldersVersion, x.before.holders)
	}
	return got
}

func sameHolders(a, b []wire.Holder) bool {
	return slices.EqualFunc(a, b, func(a, b wire.Holder) bool {
		a.RemainingMS, a.LeaseVersion = b.RemainingMS, b.LeaseVersion
		a.LeaseMS = b.LeaseMS
		a.AgeMS = b.AgeMS
		a.AgeExact = b.AgeExact
		return a == b
	})
}

// others returns the holders before the request, without the exact one.
func (x *holdersCell) others() []wire.Holder {
	return slices.Clone(x.before.holders[:len(x.before.holders)-1])
}

func (x *holdersCell) unchangedBy(op wire.Op) Reply {
	x.Helper()
	r := answer(x.c, x.request, op)
	x.expectKey(x.before.Waiters, x.before.holders...)
	return r
}

func (x *holdersCell) granted(op wire.Op, slot uint32) {
	r := answer(x.c, x.request, op)
	if r.Slot != slot || r.Token <= x.exact.Token {
		x.Fatalf("slot %d and token %d, want slot %d and a token above %d", r.Slot, r.Token, slot, x.exact.Token)
	}
	x.expectKey(0, append(x.before.holders, wire.Holder{Token: r.Token, Owner: r.Owner, Slot: slot,
		Limit: max(x.request.Limit, 1), Label: Label, Value: string(x.request.Value)})...)
}

func (x *holdersCell) describes(want wire.Holder) {
	r := x.unchangedBy(wire.OpState)
	if r.Token != want.Token || r.Holder != want.Owner || r.Waiters != x.before.Waiters ||
		r.RemainingMS > want.RemainingMS || (r.RemainingMS == 0) != (want.Token == 0) {
		x.Fatalf("%+v, want %+v and %d waiters", r.Reply, want, x.before.Waiters)
	}
}

func (x *holdersCell) listed() {
	got := parseListing(x.T, x.unchangedBy(wire.OpPage))
	want := map[string]int{room: 2, noRoom: 3, roomQueued: 2, delayed: 1}[x.state]
	if len(got.holders) != want || int(got.Holders) != want || got.Token != 0 || (got.Waiters == 1) != (x.state == roomQueued) ||
		x.exact.Released != (x.state == delayed) || !sameHolders(got.holders, x.before.holders) {
		x.Fatalf("%+v, want %d holders on one page", got, want)
	}
}

// lastsUpTo checks that the newest holder's time was restarted at ms.
func (x *holdersCell) lastsUpTo(l listing, ms uint32) {
	x.Helper()
	if left := l.holders[len(l.holders)-1].RemainingMS; left > ms || left <= x.exact.RemainingMS {
		x.Fatalf("%d ms remain of %d, and %d did before", left, ms, x.exact.RemainingMS)
	}
}

func (x *holdersCell) kept() {
	answer(x.c, x.request, wire.OpKept)
	after := x.expectKey(x.before.Waiters, x.before.holders...)
	x.lastsUpTo(after, x.request.LeaseMS)
	if lease := after.holders[len(after.holders)-1].LeaseMS; lease != x.request.LeaseMS {
		x.Fatalf("the page has a lease of %d ms, want %d", lease, x.request.LeaseMS)
	}
}

func (x *holdersCell) released() {
	answer(x.c, x.request, wire.OpReleased)
	x.expectKey(x.before.Waiters, x.others()...)
}

func (x *holdersCell) stillListed() {
	answer(x.c, x.request, wire.OpReleased)
	released := x.exact
	released.Released = true
	x.lastsUpTo(x.expectKey(x.before.Waiters, append(x.others(), released)...), matrixDelayMS)
	answer(x.c, x.request, wire.OpNotHeld)
}

// pending sends the request and checks that it has no reply yet and that the key has this many waiters.
func (x *holdersCell) pending(waiters uint32) {
	x.Helper()
	x.request.Owner = newOwner()
	x.c.Send(x.request)
	x.c.Quiet()
	x.other.Release(x.key, otherToken) // a commit, by which a grant would have been made
	x.c.Quiet()
	x.expectKey(waiters, x.before.holders...)
}

func (x *holdersCell) cancel() {
	x.Helper()
	x.c.Send(wire.Request{Op: wire.OpCancel, Owner: x.request.Owner})
	x.c.Expect(wire.OpTimeout, x.request.Owner)
}

func (x *holdersCell) queues() {
	x.pending(x.before.Waiters + 1)
	if x.state != noRoom {
		x.cancel()
		x.expectKey(x.before.Waiters, x.before.holders...)
		return
	}
	x.other.Release(x.key, x.exact.Token)
	if r := x.c.Expect(wire.OpGranted, x.request.Owner); r.Slot != x.exact.Slot {
		x.Fatalf("slot %d, want the freed slot %d", r.Slot, x.exact.Slot)
	}
}

func (x *holdersCell) waits() {
	x.pending(x.before.Waiters)
	switch x.state {
	case delayed:
		x.cancel()
		return
	case free:
		x.other.Lock(x.key, 60)
	default:
		x.other.Release(x.key, x.exact.Token)
	}
	got := parseListing(x.T, x.c.Expect(wire.OpPage, x.request.Owner))
	if got.HoldersVersion == x.before.HoldersVersion || got.HoldersVersion != x.expectKey(x.before.Waiters, got.holders...).HoldersVersion {
		x.Fatalf("version %x after a change from %x", got.HoldersVersion, x.before.HoldersVersion)
	}
}

func TestMatrixVersion2(t *testing.T) {
	t.Parallel()
	table := spectest.Table(t, "Requests of version 2 × key state")
	states := []string{free, room, noRoom, roomQueued, delayed, follower}
	if !slices.Equal(table[0][1:], states) {
		t.Fatalf("the specification has the states %q, the test %q", table[0][1:], states)
	}
	used := map[string]bool{}
	for _, row := range table[1:] {
		for i, says := range row[1:] {
			check := holdersChecks[says]
			if used[says] = true; says == "" && states[i] == free { // a free key has no holder to name
				continue
			} else if check == nil {
				t.Fatalf("%s, %s: %q is specified and not tested", row[0], states[i], says)
			}
			t.Run(row[0]+"/"+states[i], func(t *testing.T) {
				withNode(t, states[i], func(*frontend.Config) {}, func(t *testing.T, n *Node) {
					x := newHoldersCell(t, n, states[i])
					x.request = x.requestFor(row[0])
					check(x)
				})
			})
		}
	}
	for says := range holdersChecks {
		if !used[says] {
			t.Errorf("%q is tested and not specified", says)
		}
	}
}

package fsm

import (
	"cmp"
	"slices"
	"testing"
	"time"
)

// model is a naive reference implementation of the lock table.
type model struct {
	clock    time.Duration
	epoch    uint64
	last     uint64
	leader   Takeover
	id       [16]byte           // the first one proposed
	grants   map[string][]Grant // oldest first
	staged   []Op
	extended bool
	longest  time.Duration
	pauseEnd time.Duration
}

func newModel() *model { return &model{grants: map[string][]Grant{}, longest: MaxLease} }

func (m *model) apply(index uint64, e *Entry) Result {
	if len(e.Ops) == 1 && e.Ops[0].Kind == KindTakeover {
		return Result{Index: index, Clock: m.clock, Outcomes: []Outcome{m.takeOver(index, *e.Ops[0].Takeover)}}
	}
	if e.Epoch == 0 || e.Epoch != m.epoch {
		return Result{Index: index, Clock: m.clock, Stale: true}
	}
	m.clock = max(m.clock, e.Stamp)
	res := Result{Index: index, Clock: m.clock}
	blocked := "" // the key whose grant has just been rejected
	for _, op := range e.Ops {
		m.extended = m.extended || op.Kind == KindBreak || op.Kind == KindRelease && op.Delay > 0 || op.Released || op.Value != "" ||
			op.Limit > 1 && (op.Kind == KindGrant || op.Kind == KindStage) ||
			op.Lease > 255*time.Second || op.Lease%time.Second != 0
		out := m.execute(op, op.Key == blocked)
		if blocked = ""; out.Code == Held {
			blocked = op.Key
		}
		res.Outcomes = append(res.Outcomes, out)
	}
	return res
}

// takeOver models a cluster that has issued tokens, so restored grants get new ones.
func (m *model) takeOver(index uint64, to Takeover) Outcome {
	staged, commit := m.staged, to.Staged > 0 && to.Staged == uint64(len(m.staged))
	to.Staged = 0
	m.epoch, m.leader, m.last, m.staged = index, to, max(m.last, to.TokenFloor), nil
	if m.id == ([16]byte{}) {
		m.id = to.ClusterID
	}
	if !commit {
		return Outcome{Code: TookOver}
	}
	staged = slices.DeleteFunc(staged, func(op Op) bool {
		return slices.ContainsFunc(m.counted(op.Key), func(g Grant) bool { return g.Token == op.Token && g.Owner == op.Owner })
	})
	if m.extended {
		slices.SortStableFunc(staged, func(a, b Op) int { return cmp.Compare(a.Token, b.Token) })
	}
	out := Outcome{Code: Restored}
	for _, op := range staged {
		if holders := m.counted(op.Key); fits(holders, op.Limit) {
			if slotTaken(holders, op.Slot) {
				op.Slot = lowestFreeSlot(holders)
			}
			m.add(op, op.Slot)
			out.Token++
		}
	}
	return out
}

// counted returns the holders that the grant rule counts: all but an expired exclusive one.
func (m *model) counted(key string) []Grant {
	return slices.DeleteFunc(slices.Clone(m.grants[key]), func(g Grant) bool { return g.Limit == 1 && g.Deadline <= m.clock })
}

// fits is the grant rule.
func fits(holders []Grant, limit uint32) bool {
	after := uint32(len(holders) + 1)
	return after <= max(limit, 1) && !slices.ContainsFunc(holders, func(g Grant) bool { return after > g.Limit })
}

func slotTaken(holders []Grant, slot uint32) bool {
	return slices.ContainsFunc(holders, func(g Grant) bool { return g.Slot == slot })
}

func lowestFreeSlot(holders []Grant) (slot uint32) {
	for slotTaken(holders, slot) {
		slot++
	}
	return slot
}

func (m *model) add(op Op, slot uint32) Grant {
	m.last++
	m.longest = max(m.longest, op.Lease)
	g := Grant{Key: op.Key, Token: m.last, Owner: op.Owner, Lease: op.Lease, Deadline: m.clock + op.Lease, Label: op.Label,
		Addr: op.Addr, Identity: op.Identity, Limit: max(op.Limit, 1), Slot: slot, Value: op.Value, Released: op.Released}
	m.grants[op.Key] = append(m.counted(op.Key), g)
	return g
}

func (m *model) execute(op Op, blocked bool) Outcome {
	switch op.Kind {
	case KindTick:
		return Outcome{Code: Ticked}
	case KindPause:
		m.pauseEnd = 0
		if op.Delay > 0 {
			m.pauseEnd = m.clock + op.Delay
		}
		return Outcome{Code: Paused, Deadline: m.pauseEnd}
	case KindStage:
		m.staged = append(m.staged, op)
		return Outcome{Code: Staged}
	case KindGrant:
		holders := m.counted(op.Key)
		if blocked || !fits(holders, op.Limit) {
			return Outcome{Code: Held, Shared: holders[0].Limit > 1, Token: holders[0].Token, Deadline: holders[0].Deadline}
		}
		slot := lowestFreeSlot(holders)
		g := m.add(op, slot)
		return Outcome{Code: Granted, Shared: g.Limit > 1, Slot: slot, Token: g.Token, Deadline: g.Deadline}
	}
	return m.executeByToken(op)
}

func (m *model) executeByToken(op Op) Outcome {
	g := new(Grant)
	i := slices.IndexFunc(m.grants[op.Key], func(g Grant) bool { return g.Token == op.Token })
	if i >= 0 {
		g = &m.grants[op.Key][i]
	}
	active := g.Deadline > m.clock
	out := Outcome{Code: Released, Shared: g.Limit > 1}
	switch {
	case op.Kind == KindExpire:
		if i < 0 || active {
			return Outcome{Code: NotExpired}
		}
		out.Code = Expired
	case !active || g.Released && op.Kind != KindBreak:
		return Outcome{Code: NotHeld}
	case g.Identity != "" && op.Identity != "" && g.Identity != op.Identity:
		return Outcome{Code: Forbidden}
	case op.Kind == KindKeep || op.Delay > 0:
		out.Code, g.Lease = Kept, op.Lease
		if op.Delay > 0 {
			out.Code, g.Lease, g.Released = Delayed, op.Delay, true
		}
		g.Deadline, m.longest = m.clock+g.Lease, max(m.longest, g.Lease)
		out.Token, out.Deadline = g.Token, g.Deadline
		return out
	}
	if m.grants[op.Key] = slices.Delete(m.grants[op.Key], i, i+1); len(m.grants[op.Key]) == 0 {
		delete(m.grants, op.Key)
	}
	return out
}

// all returns a copy of every grant, by key and token.
func (m *model) all() map[Due]Grant {
	all := map[Due]Grant{}
	for key, holders := range m.grants {
		for _, g := range holders {
			all[Due{key, g.Token}] = g
		}
	}
	return all
}

// compare checks every way of reading the table against the model.
func compare(t *testing.T, table *Table, m *model) {
	t.Helper()
	if left := max(m.pauseEnd-m.clock, 0); max(table.PauseEnd()-m.clock, 0) != left || (left == 0 && table.PauseEnd() != 0) {
		t.Fatalf("the pause ends at %s, but at %s in the model", table.PauseEnd(), m.pauseEnd)
	}
	for key := range m.grants {
		compareKey(t, table, m, key)
	}
	all, valueBytes, earliest := m.all(), 0, noDeadline
	for _, g := range all {
		valueBytes, earliest = valueBytes+len(g.Value), min(earliest, g.Deadline)
	}
	if table.Len() != len(all) || table.Clock() != m.clock || table.Epoch() != m.epoch || table.LastToken() != m.last {
		t.Fatalf("table: %d grants, clock %s, epoch %d, token %d; model: %d, %s, %d, %d",
			table.Len(), table.Clock(), table.Epoch(), table.LastToken(), len(all), m.clock, m.epoch, m.last)
	}
	if table.Leader() != m.leader || table.ClusterID() != m.id {
		t.Fatalf("table: leader %+v of cluster %x; model: %+v of %x", table.Leader(), table.ClusterID(), m.leader, m.id)
	}
	if table.Extended() != m.extended || table.LongestLease() != m.longest || table.ValueBytes() != valueBytes {
		t.Fatalf("table: extended %v, longest lease %s, %d value bytes; model: %v, %s, %d",
			table.Extended(), table.LongestLease(), table.ValueBytes(), m.extended, m.longest, valueBytes)
	}
	compareUsage(t, table, all)
	if next, ok := table.NextDeadline(); ok != (len(all) > 0) || ok && next != earliest {
		t.Fatalf("next deadline %s %v, want %s", next, ok, earliest)
	}
	for _, at := range []time.Duration{m.clock, m.clock + 3*time.Second, m.clock + time.Hour} {
		want := 0
		for _, g := range all {
			if g.Deadline <= at {
				want++
			}
		}
		due := table.Due(at, len(all), nil)
		for _, d := range due {
			if g, ok := all[d]; !ok || g.Deadline > at {
				t.Fatalf("%+v is not due at %s", d, at)
			}
		}
		if len(due) != want {
			t.Fatalf("%d due at %s, want %d", len(due), at, want)
		}
	}
}

// compareUsage checks the counts of memory, which must not drift: they are zero without grants.
func compareUsage(t *testing.T, table *Table, all map[Due]Grant) {
	t.Helper()
	grants, least := map[string]int{}, 0
	for _, g := range all {
		grants[g.Identity]++
		least += rowBytes + len(g.Key)
	}
	delete(grants, "")
	for identity, n := range grants {
		if u := table.Usage(identity); u.Grants != n || u.Bytes < n*rowBytes || u.Bytes > table.Bytes() {
			t.Fatalf("%s has %d grants, and its usage is %+v of %d bytes", identity, n, u, table.Bytes())
		}
	}
	if got := table.Bytes(); got < least || len(all) == 0 && got != 0 || len(table.memory.usage) != len(grants) {
		t.Fatalf("%d grants take %d bytes, with usage %v", len(all), got, table.memory.usage)
	}
}

func compareKey(t *testing.T, table *Table, m *model, key string) {
	t.Helper()
	want := m.grants[key]
	if got, ok := table.Lookup(key); ok != (len(want) > 0) || ok && got != want[0] {
		t.Fatalf("%s: oldest holder %+v, want that of %+v", key, got, want)
	}
	var listed []Grant
	for after, more := uint64(0), true; more; {
		page := table.Holders(key, after, 3)
		if page.Count != len(want) || len(page.Grants) > 3 || page.Version == 0 {
			t.Fatalf("%s: page %+v of %d holders", key, page, len(want))
		}
		if listed, more = append(listed, page.Grants...), page.More; more {
			after = listed[len(listed)-1].Token
		}
	}
	if !slices.Equal(listed, want) {
		t.Fatalf("%s:\n got %+v\nwant %+v", key, listed, want)
	}
	for _, g := range want {
		byToken, _ := table.LookupToken(key, g.Token)
		if byOwner, _ := table.LookupOwner(key, g.Owner); byToken != g || byOwner != g {
			t.Fatalf("%+v by token, %+v by owner, want %+v", byToken, byOwner, g)
		}
	}
	occupancy := table.Occupancy(key, m.clock, MaxHolders)
	for _, limit := range []uint32{1, 2, 3, 6, Unlimited} {
		if occupancy.Admits(limit) != fits(m.counted(key), limit) {
			t.Fatalf("%s admits limit %d: %v, with the holders %+v", key, limit, occupancy.Admits(limit), want)
		}
	}
}

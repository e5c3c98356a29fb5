package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc64"
	"slices"
	"strings"
	"testing"
	"time"
)

func started(t *testing.T) *restoring {
	t.Helper()
	r := &restoring{Table: NewTable(fnv1a), t: t}
	r.do(0, takeover(1000, 0, 0))
	return r
}

func sharedGrant(key string, limit uint32) Op {
	return Op{Kind: KindGrant, Key: key, Lease: time.Minute, Limit: limit}
}

// mixed returns a table with every kind of holder. The semaphore has the slots 1 and 2, and 1 is released.
func mixed(tb testing.TB) *Table {
	tb.Helper()
	table := filled(tb, 1) // its token is 78
	table.Apply(3, encode(&Entry{Epoch: 1, Stamp: time.Second, Ops: []Op{
		sharedGrant("semaphore", 3), sharedGrant("semaphore", 4), sharedGrant("semaphore", 3),
		{Kind: KindRelease, Key: "semaphore", Token: 79}, {Kind: KindRelease, Key: "semaphore", Token: 80, Delay: 90500 * time.Millisecond},
		sharedGrant("readers", Unlimited), sharedGrant("readers", Unlimited),
		{Kind: KindGrant, Key: "primary", Lease: 2 * time.Hour, Value: "db1", Identity: "billing"},
	}}))
	if table.Len() != 6 {
		tb.Fatalf("%d grants", table.Len())
	}
	return table
}

var mixedKeys = []string{"key-0000000", "semaphore", "readers", "primary"}

// A table can be read by the previous release until it has executed an extended operation, and is marked
// from then on, even when no such grant is left.
func TestOnlyExtendedOperationsPreventDowngrade(t *testing.T) {
	for _, g := range golden {
		r := started(t)
		r.do(0, g.entry.Ops...)
		kind := encode(&g.entry)[18] // of the first operation
		want := kind >= 12 && kind <= 16
		version := persisted(t, r.Table)[len(snapshotMagic)]
		if r.Extended() != want || (version == 3) != want || throughSnapshot(t, r.Table).Extended() != want || r.Refound(0).Extended() != want {
			t.Errorf("%s: extended %v, snapshot version %d", g.name, r.Extended(), version)
		}
	}
	if op := sharedGrant("k", 1); op.Extended() {
		t.Error("an explicit limit of 1 is extended")
	}
}

// Slots are reused from the lowest, across the words of the bitmap, and no key has more than MaxHolders.
func TestManyHolders(t *testing.T) {
	r := started(t)
	out := r.do(0, slices.Repeat([]Op{sharedGrant("k", Unlimited)}, MaxHolders+1)...)
	for i, o := range out[:MaxHolders] {
		if o.Code != Granted || o.Slot != uint32(i) {
			t.Fatalf("holder %d: %+v", i, o)
		}
	}
	if out[MaxHolders].Code != Held {
		t.Fatalf("one holder too many: %+v", out[MaxHolders])
	}
	freed := []uint32{MaxHolders - 1, 64, 0, 4096, 63}
	for _, slot := range freed {
		r.do(0, Op{Kind: KindRelease, Key: "k", Token: out[slot].Token})
	}
	slices.Sort(freed)
	for _, table := range []*Table{throughSnapshot(t, r.Table), r.Table} {
		r.Table = table
		for _, slot := range freed {
			if o := r.do(0, sharedGrant("k", Unlimited))[0]; o.Code != Granted || o.Slot != slot {
				t.Fatalf("%+v, want slot %d", o, slot)
			}
		}
	}
}

// A backup's holders get back their slots, limits, values and delays, in whatever order they are staged.
func TestRestoreSeveralHolders(t *testing.T) {
	backup := mixed(t)
	for _, used := range []bool{false, true} {
		r := started(t)
		if used {
			r.do(0, sharedGrant("other", Unlimited))
		}
		unused := r.Unused()
		for _, key := range mixedKeys {
			for _, g := range slices.Backward(backup.Holders(key, 0, 10).Grants) {
				r.do(time.Second, Op{Kind: KindStage, Key: key, Token: g.Token, Owner: g.Owner, Lease: g.Lease, Label: g.Label, Addr: g.Addr,
					Identity: g.Identity, Value: g.Value, Limit: g.Limit, Slot: g.Slot, Released: g.Released})
			}
		}
		r.do(0, takeover(2000, uint64(backup.Len()), unused))
		for _, key := range mixedKeys {
			got, want := r.Holders(key, 0, 10).Grants, backup.Holders(key, 0, 10).Grants
			if !slices.EqualFunc(got, want, func(got, want Grant) bool {
				if used && got.Token > 2000 {
					want.Token = got.Token
				}
				return got == want && used == (got.Token > 2000)
			}) {
				t.Errorf("used %v:\n got %+v\nwant %+v", used, got, want)
			}
		}
		if r.LongestLease() != 2*time.Hour || throughSnapshot(t, r.Table).Hash() != r.Hash() {
			t.Errorf("used %v: longest lease %s, or the table does not survive a snapshot", used, r.LongestLease())
		}
	}
}

// The holders in a backup may still be running, so they count beside those that came before the restore.
func TestRestoreJoinsCurrentHolders(t *testing.T) {
	for name, c := range map[string]struct {
		current, staged uint32 // limits
		token           uint64 // of the first of two staged grants; the current holder has 1001
		want            int
	}{
		"readers":                     {Unlimited, Unlimited, 7, 3},
		"semaphore with room for all": {3, 3, 7, 3},
		"semaphore with room for one": {2, 3, 7, 2},
		"current writer":              {1, Unlimited, 7, 1},
		"writer in the backup":        {Unlimited, 1, 7, 1},
		"holder in both":              {Unlimited, Unlimited, 1001, 2},
	} {
		r := started(t)
		grant := sharedGrant("k", c.current)
		current := r.do(0, grant)[0]
		for i := range uint32(2) {
			r.do(0, Op{Kind: KindStage, Key: "k", Token: c.token + uint64(i), Owner: grant.Owner, Lease: time.Minute, Limit: c.staged, Slot: i % c.staged})
		}
		r.do(0, takeover(2000, 2, 0))
		if got := r.Holders("k", 0, 10).Grants; len(got) != c.want || got[0].Token != current.Token {
			t.Errorf("%s: the holders are %+v, want %d", name, got, c.want)
		}
		writer := r.do(0, Op{Kind: KindRelease, Key: "k", Token: current.Token}, sharedGrant("k", 1))[1]
		if (writer.Code == Granted) != (c.want == 1) || throughSnapshot(t, r.Table).Hash() != r.Hash() {
			t.Errorf("%s: a writer got %+v, or the table does not survive a snapshot", name, writer)
		}
	}
}

// A forced new cluster keeps every holder in its slot, with its whole lease or delay.
func TestRefoundSeveralHolders(t *testing.T) {
	old := &restoring{Table: mixed(t), t: t, index: 3}
	day := old.do(time.Second, Op{Kind: KindGrant, Key: "gone", Lease: MaxExtendedLease})[0]
	old.do(30*time.Second, Op{Kind: KindRelease, Key: "gone", Token: day.Token})
	next := &restoring{Table: throughSnapshot(t, old.Refound(0)), t: t, index: old.index}
	for _, key := range mixedKeys[1:] {
		want := old.Holders(key, 0, 10).Grants
		for i := range want {
			want[i].Deadline = 30*time.Second + want[i].Lease
		}
		if got := next.Holders(key, 0, 10).Grants; !slices.Equal(got, want) {
			t.Errorf("got %+v\nwant %+v", got, want)
		}
	}
	if next.LongestLease() != MaxExtendedLease {
		t.Errorf("longest lease %s", next.LongestLease())
	}
	if out := next.do(0, sharedGrant("semaphore", 9), sharedGrant("semaphore", 9)); out[0].Code != Granted || out[0].Slot != 0 || out[1].Code != Held {
		t.Errorf("two more holders: %+v", out)
	}
}

// Even with a valid checksum, a snapshot is rejected if it breaks the grant rule or a bound.
func TestInconsistentHoldersAreRejected(t *testing.T) {
	restore := func(longest time.Duration, grants ...Grant) error {
		record := func(b, body []byte) []byte {
			return append(binary.BigEndian.AppendUint16(b, uint16(len(body))), body...)
		}
		header := state{applied: 9, epoch: 3, lastToken: 9, grants: len(grants), longestLease: longest}
		b := record(append([]byte(snapshotMagic), snapshotExtended), appendHeader(nil, &header))
		for i := range grants {
			b = record(b, appendGrant(nil, &grants[i], snapshotExtended))
		}
		b = append(b, 0, 0)
		return NewTable(fnv1a).Restore(bytes.NewReader(binary.BigEndian.AppendUint64(b, crc64.Checksum(b, crcTable))))
	}
	g := func(token uint64, limit, slot uint32) Grant {
		return Grant{Key: "k", Token: token, Limit: limit, Slot: slot, Lease: time.Hour, Deadline: time.Hour}
	}
	if err := restore(time.Hour, g(2, 2, 0), g(1, Unlimited, 7)); err != nil {
		t.Fatalf("valid snapshot: %v", err)
	}
	for name, err := range map[string]error{
		"one slot twice":          restore(time.Hour, g(1, 2, 1), g(2, 2, 1)),
		"one token twice":         restore(time.Hour, g(1, 2, 0), g(1, 2, 1)),
		"above a limit":           restore(time.Hour, g(1, 3, 2), g(2, 3, 1), g(3, 2, 0)),
		"writer, then reader":     restore(time.Hour, g(1, 1, 0), g(2, Unlimited, 1)),
		"reader, then writer":     restore(time.Hour, g(1, Unlimited, 1), g(2, 1, 0)),
		"slot beyond its limit":   restore(time.Hour, g(1, 1, 1)),
		"limit 0":                 restore(time.Hour, g(1, 0, 0)),
		"limit too high":          restore(time.Hour, g(1, MaxLimit+1, 0)),
		"lease above the longest": restore(time.Hour-time.Millisecond, g(1, 1, 0)),
		"longest lease too short": restore(time.Second),
		"longest lease too long":  restore(MaxExtendedLease + time.Millisecond),
	} {
		if !errors.Is(err, ErrSnapshotCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Each operation has one encoding, so an extended kind must not carry what an older kind can express.
func TestNeedlessExtendedKindIsRejected(t *testing.T) {
	for _, op := range []Op{{Kind: KindGrant}, {Kind: KindKeep}, {Kind: KindRelease}, {Kind: KindStage}} {
		op.Key, op.Token, op.Lease = "k", 1, time.Second
		head := encode(&Entry{Epoch: 1, Ops: []Op{op}})[:18]
		if _, err := DecodeEntry(op.appendExtended(head)); !errors.Is(err, ErrCorrupt) {
			t.Errorf("kind %d: %v", op.Kind, err)
		}
	}
}

// A released value must not stay in memory, or the bound on their total size would mean nothing.
func TestValuesAreNotRetained(t *testing.T) {
	r := started(t)
	before := liveBytes()
	for i := range 10_000 {
		op := Op{Kind: KindGrant, Key: "k", Lease: time.Second + time.Duration(i)*time.Millisecond, Value: strings.Repeat("v", MaxValueLen)}
		r.do(0, op, Op{Kind: KindRelease, Key: "k", Token: r.LastToken() + 1})
	}
	if grown := liveBytes() - before; grown > 2<<20 || r.Len() != 0 || r.ValueBytes() != 0 { // the values were 10 MB
		t.Errorf("%d grants with %d value bytes retain %d bytes", r.Len(), r.ValueBytes(), grown)
	}
}

package fsm

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"os"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"
)

// golden has one entry of each kind, and testdata/entries.golden has their encodings. Logs outlive
// releases, so that file is append-only.
var golden = []struct {
	name  string
	entry Entry
}{
	{"takeover", Entry{Ops: []Op{{Kind: KindTakeover, Takeover: &Takeover{NodeID: "n1", ClientAddr: "n1:7420", AdminAddr: "n1:7422", TokenFloor: 1 << 40, ClusterID: [16]byte{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16}}}}}},
	{"tick", Entry{Epoch: 7, Stamp: time.Second, Ops: []Op{{Kind: KindTick}}}},
	{"grant", Entry{Epoch: 7, Stamp: time.Second, Ops: []Op{{Kind: KindGrant, Key: "k\nü", Owner: 0x0a0b0c0d0e0f1011, Lease: 255 * time.Second, Label: "host/app/1", Addr: "127.0.0.1:5"}}}},
	{"release", Entry{Epoch: 7, Stamp: 2 * time.Second, Ops: []Op{{Kind: KindRelease, Key: "k", Token: 9}}}},
	{"keep", Entry{Epoch: 7, Stamp: 3 * time.Second, Ops: []Op{{Kind: KindKeep, Key: "k", Token: 9, Lease: time.Second}}}},
	{"expire", Entry{Epoch: 7, Stamp: 4 * time.Second, Ops: []Op{{Kind: KindExpire, Key: "k", Token: 9}}}},
	{"grant-as", Entry{Epoch: 7, Stamp: time.Second, Ops: []Op{{Kind: KindGrant, Key: "k", Owner: 2, Lease: time.Second, Label: "l", Addr: "a", Identity: "billing"}}}},
	{"release-as", Entry{Epoch: 7, Stamp: time.Second, Ops: []Op{{Kind: KindRelease, Key: "k", Token: 9, Identity: "billing"}}}},
	{"keep-as", Entry{Epoch: 7, Stamp: time.Second, Ops: []Op{{Kind: KindKeep, Key: "k", Token: 9, Lease: time.Second, Identity: "billing"}}}},
	{"stage", Entry{Epoch: 7, Stamp: time.Second, Ops: []Op{{Kind: KindStage, Key: "k", Token: 9, Owner: 2, Lease: time.Second, Label: "l", Addr: "a", Identity: "billing"}}}},
	{"takeover-with", Entry{Ops: []Op{{Kind: KindTakeover, Takeover: &Takeover{NodeID: "n1", Staged: 3, Unused: 77}}}}},
	{"hand-over", Entry{Epoch: 1 << 33, Stamp: 5 * time.Hour, Ops: []Op{{Kind: KindRelease, Key: "k", Token: 9}, {Kind: KindGrant, Key: "k", Owner: 1, Lease: time.Second}}}},
	{"grant-extended", Entry{Epoch: 7, Stamp: time.Second, Ops: []Op{{Kind: KindGrant, Key: "k", Owner: 2, Lease: 24 * time.Hour, Label: "l", Addr: "a", Identity: "billing", Value: "db1", Limit: 3}}}},
	{"grant-shared", Entry{Epoch: 7, Stamp: time.Second, Ops: []Op{{Kind: KindGrant, Key: "k", Owner: 2, Lease: time.Second, Limit: Unlimited}}}},
	{"keep-extended", Entry{Epoch: 7, Stamp: time.Second, Ops: []Op{{Kind: KindKeep, Key: "k", Token: 9, Lease: 1500 * time.Millisecond, Identity: "billing"}}}},
	{"release-delayed", Entry{Epoch: 7, Stamp: time.Second, Ops: []Op{{Kind: KindRelease, Key: "k", Token: 9, Delay: 5 * time.Minute, Identity: "billing"}}}},
	{"stage-extended", Entry{Epoch: 7, Stamp: time.Second, Ops: []Op{{Kind: KindStage, Key: "k", Token: 9, Owner: 2, Lease: time.Millisecond, Label: "l", Addr: "a", Identity: "billing", Value: "db1", Limit: 300, Slot: 258, Released: true}}}},
	{"break", Entry{Epoch: 7, Stamp: time.Second, Ops: []Op{{Kind: KindBreak, Key: "k", Token: 9}}}},
	{"pause", Entry{Epoch: 7, Stamp: time.Second, Ops: []Op{{Kind: KindPause, Delay: MaxPause}}}},
	{"pause-end", Entry{Epoch: 7, Stamp: time.Second, Ops: []Op{{Kind: KindPause}}}},
}

// Logs outlive releases, and clusters run mixed versions during upgrades. If a limit changed, one
// version would reject the other's entries as corrupt.
func TestFormatLimitsAreStable(t *testing.T) {
	for _, c := range []struct {
		key, label int
		want       error
	}{{512, 1024, nil}, {513, 0, ErrCorrupt}, {1, 1025, ErrCorrupt}} {
		e := []byte{1, 0, 0, 0, 0, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 9, 1, byte(KindGrant)}
		e = append(binary.AppendUvarint(e, uint64(c.key)), strings.Repeat("k", c.key)...)
		e = append(e, 10, 0, 0, 0, 0, 0, 0, 0, 7)
		e = append(binary.AppendUvarint(e, uint64(c.label)), strings.Repeat("l", c.label)...)
		if _, err := DecodeEntry(append(e, 0)); !errors.Is(err, c.want) {
			t.Errorf("a key of %d bytes, a label of %d: %v, want %v", c.key, c.label, err, c.want)
		}
	}
}

func TestGoldenEntries(t *testing.T) {
	const file = "testdata/entries.golden"
	var all strings.Builder
	for _, g := range golden {
		all.WriteString(g.name + " " + hex.EncodeToString(encode(&g.entry)) + "\n")
	}
	if os.Getenv("UPDATE_GOLDEN") != "" {
		if err := os.WriteFile(file, []byte(all.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if string(want) != all.String() {
		t.Errorf("the encoding has changed:\n%swant\n%s", all.String(), want)
	}
	for i, line := range strings.Split(strings.TrimSpace(string(want)), "\n") {
		_, text, _ := strings.Cut(line, " ")
		data, err := hex.DecodeString(text)
		if err != nil {
			t.Fatal(err)
		}
		e, err := DecodeEntry(data)
		if err != nil || !reflect.DeepEqual(*e, golden[i].entry) {
			t.Errorf("%s: %+v %v", golden[i].name, e, err)
		}
		for n := range data { // no prefix of an entry is an entry
			if _, err := DecodeEntry(data[:n]); !errors.Is(err, ErrCorrupt) {
				t.Errorf("%s cut at %d: %v", golden[i].name, n, err)
			}
		}
	}
}

func TestInvalidEntriesAreNotEncoded(t *testing.T) {
	long := strings.Repeat("x", MaxTextLen+1)
	for name, op := range map[string]Op{
		"no key":          {Kind: KindRelease, Token: 1},
		"long key":        {Kind: KindRelease, Key: long[:MaxKeyLen+1], Token: 1},
		"lease 0":         {Kind: KindGrant, Key: "k"},
		"long label":      {Kind: KindGrant, Key: "k", Lease: time.Second, Label: long},
		"long identity":   {Kind: KindRelease, Key: "k", Token: 1, Identity: long},
		"expiry as":       {Kind: KindExpire, Key: "k", Token: 1, Identity: "me"},
		"lease 999 ms":    {Kind: KindGrant, Key: "k", Lease: 999 * time.Millisecond},
		"keep over 24 h":  {Kind: KindKeep, Key: "k", Lease: MaxExtendedLease + time.Millisecond},
		"keep in µs":      {Kind: KindKeep, Key: "k", Lease: time.Second + time.Microsecond},
		"delay over 24 h": {Kind: KindRelease, Key: "k", Delay: MaxExtendedLease + time.Millisecond},
		"negative delay":  {Kind: KindRelease, Key: "k", Delay: -time.Second},
		"limit 65536":     {Kind: KindGrant, Key: "k", Lease: time.Second, Limit: MaxLimit + 1},
		"value too long":  {Kind: KindGrant, Key: "k", Lease: time.Second, Value: long},
		"slot at limit":   {Kind: KindStage, Key: "k", Token: 1, Lease: time.Second, Limit: 2, Slot: 2},
		"slot 65535":      {Kind: KindStage, Key: "k", Token: 1, Lease: time.Second, Limit: Unlimited, Slot: MaxHolders},
		"break as":        {Kind: KindBreak, Key: "k", Token: 1, Identity: "me"},
		"pause too long":  {Kind: KindPause, Delay: MaxPause + time.Millisecond},
		"negative pause":  {Kind: KindPause, Delay: -time.Second},
		"pause in µs":     {Kind: KindPause, Delay: time.Microsecond},
		"unknown kind":    {Kind: 99, Key: "k"},
		"empty takeover":  {Kind: KindTakeover},
	} {
		before := []byte("before")
		b, err := AppendEntry(before, &Entry{Ops: []Op{op}})
		if err == nil || !bytes.Equal(b, before) {
			t.Errorf("%s: %q %v", name, b, err)
		}
	}
	for _, stamp := range []time.Duration{-1, maxStamp + 1, 1<<63 - 1} {
		e := Entry{Stamp: stamp, Ops: []Op{{Kind: KindTick}}}
		if b, err := AppendEntry([]byte("before"), &e); err == nil || string(b) != "before" {
			t.Errorf("stamp %d: %q %v", stamp, b, err)
		}
		raw := encode(&Entry{Ops: e.Ops})
		binary.BigEndian.PutUint64(raw[9:], uint64(stamp))
		if _, err := DecodeEntry(raw); !errors.Is(err, ErrCorrupt) {
			t.Errorf("stamp %d decoded: %v", stamp, err)
		}
	}
	two := Op{Kind: KindTakeover, Takeover: &Takeover{}}
	if _, err := AppendEntry(nil, &Entry{Ops: []Op{two, two}}); err == nil {
		t.Error("two takeovers in one entry")
	}
	if _, err := AppendEntry(nil, &Entry{Ops: []Op{two, {Kind: KindTick}}}); err == nil {
		t.Error("a takeover and a tick in one entry")
	}
}

// A count or length that exceeds the input must not cause a large allocation.
func TestDecodeAllocationIsBounded(t *testing.T) {
	head := encode(&Entry{Epoch: 1, Ops: []Op{{Kind: KindTick}}})[:17]
	for name, tail := range map[string][]byte{
		"operations":                  binary.AppendUvarint(nil, 1<<40),
		"more operations than bytes":  append(binary.AppendUvarint(nil, 1<<20), make([]byte, 1<<10)...),
		"as many operations as bytes": append(binary.AppendUvarint(nil, 1<<16), make([]byte, 1<<16)...),
		"key":                         append([]byte{1, byte(KindRelease)}, binary.AppendUvarint(nil, 1<<60)...),
		"longest number":              append([]byte{1, byte(KindRelease)}, bytes.Repeat([]byte{0xff}, 12)...),
	} {
		data := append(bytes.Clone(head), tail...)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := DecodeEntry(data)
		runtime.ReadMemStats(&after)
		got := after.TotalAlloc - before.TotalAlloc
		if limit := uint64(20*len(data) + 4096); err == nil || got > limit {
			t.Errorf("%s: %v, %d bytes allocated for %d of input", name, err, got, len(data))
		}
	}
}

// TestGoldenSnapshot pins the bytes of a snapshot, as TestGoldenEntries does
// for entries. One grant, because their order is unspecified.
func TestGoldenSnapshot(t *testing.T) {
	goldenSnapshot(t, "testdata/snapshot.golden", filled(t, 1))
	table := filled(t, 0)
	table.Apply(2, encode(&Entry{Epoch: 1, Stamp: time.Second, Ops: []Op{{Kind: KindGrant, Key: "k", Owner: 5, Lease: time.Second, Label: "l", Addr: "a", Identity: "billing"}}}))
	goldenSnapshot(t, "testdata/snapshot_identities.golden", table)
	table = filled(t, 0)
	table.Apply(2, encode(&Entry{Epoch: 1, Stamp: time.Second, Ops: []Op{
		{Kind: KindGrant, Key: "k", Lease: time.Hour, Limit: 2},
		{Kind: KindGrant, Key: "k", Owner: 5, Lease: time.Second, Label: "l", Addr: "a", Identity: "billing", Value: "db1", Limit: 3},
		{Kind: KindRelease, Key: "k", Token: 78}, {Kind: KindRelease, Key: "k", Token: 79, Delay: 1500 * time.Millisecond}}}))
	goldenSnapshot(t, "testdata/snapshot_extended.golden", table)
	goldenSnapshot(t, "testdata/snapshot_paused_extended.golden", withPause(t, table, time.Hour))
	goldenSnapshot(t, "testdata/snapshot_paused.golden", withPause(t, filled(t, 1), MaxPause))
}

func goldenSnapshot(t *testing.T, file string, table *Table) {
	t.Helper()
	got := hex.EncodeToString(persisted(t, table)) + "\n"
	if os.Getenv("UPDATE_GOLDEN") != "" {
		if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if string(want) != got {
		t.Errorf("the encoding has changed:\n%swant\n%s", got, want)
	}
	data, err := hex.DecodeString(strings.TrimSpace(string(want)))
	if err != nil {
		t.Fatal(err)
	}
	restored := NewTable(fnv1a)
	if err := restored.Restore(bytes.NewReader(data)); err != nil || restored.Hash() != table.Hash() || restored.Leader() != table.Leader() {
		t.Errorf("restored %+v, %v", restored.Leader(), err)
	}
}

func TestUnknownVersions(t *testing.T) {
	e := encode(&golden[1].entry)
	e[0] = 9
	if _, err := DecodeEntry(e); !errors.Is(err, ErrVersion) {
		t.Errorf("entry of format 9: %v", err)
	}
	e[0] = entryFormat
	e[len(e)-1] = 200 // the kind of the last operation
	if _, err := DecodeEntry(e); !errors.Is(err, ErrVersion) {
		t.Errorf("operation of kind 200: %v", err)
	}
}

// An operation encoded with an empty identity is corrupt. If it were accepted, the grant would be
// unprotected, and the release could end the grant of any identity.
func TestEmptyIdentityIsRejected(t *testing.T) {
	for _, kind := range []Kind{KindGrant, KindRelease, KindKeep} {
		e := encode(&Entry{Epoch: 1, Ops: []Op{{Kind: kind, Key: "k", Token: 1, Lease: time.Second, Identity: "x"}}})
		e = append(e[:len(e)-2], 0) // length and text of the identity
		if _, err := DecodeEntry(e); !errors.Is(err, ErrCorrupt) {
			t.Errorf("kind %d: %v", kind, err)
		}
	}
}

// Apply decodes an entry in place, so the table must not retain references to its bytes.
func TestTableDoesNotAliasEntry(t *testing.T) {
	grant := Op{Kind: KindGrant, Key: "granted", Owner: 1, Lease: time.Minute, Label: "label", Addr: "addr", Identity: "who", Value: "value", Limit: 2}
	staged := Op{Kind: KindStage, Key: "staged", Token: 1, Lease: time.Minute, Label: "other", Addr: "there", Identity: "else", Value: "more", Limit: 2}
	keep := Op{Kind: KindKeep, Key: "granted", Token: 1, Lease: time.Minute, Identity: "who"}
	takeover := func(staged uint64) []Op {
		return []Op{{Kind: KindTakeover, Takeover: &Takeover{NodeID: "n1", ClientAddr: "a:1", AdminAddr: "a:2", Staged: staged}}}
	}
	intact, wiped := NewTable(fnv1a), NewTable(fnv1a)
	for i, e := range []Entry{{Ops: takeover(0)}, {Epoch: 1, Ops: []Op{grant, keep, staged}}, {Ops: takeover(1)}} {
		intact.Apply(uint64(i+1), encode(&e))
		data := encode(&e)
		decoded, _ := DecodeEntry(data)
		wiped.Apply(uint64(i+1), data)
		clear(data)
		if intact.Hash() != wiped.Hash() || !bytes.Equal(encode(decoded), encode(&e)) {
			t.Fatalf("entry %d is still referenced", i+1)
		}
	}
	if a, b := wiped.Holders("granted", 0, 1), wiped.Holders("staged", 0, 1); a.Count != 1 || b.Count != 1 {
		t.Errorf("holders %+v and %+v", a, b)
	}
}

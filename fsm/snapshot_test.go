package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc64"
	"strings"
	"sync"
	"testing"
	"time"
)

// filled returns a table with n grants.
func filled(tb testing.TB, n int) *Table {
	tb.Helper()
	table := NewTable(fnv1a)
	table.Apply(1, encode(&Entry{Ops: []Op{{Kind: KindTakeover, Takeover: &Takeover{NodeID: "n1", ClientAddr: "n1:7420", AdminAddr: "n1:7422", TokenFloor: 77, ClusterID: [16]byte{1, 2, 3}}}}}))
	var ops []Op
	for i := range n {
		ops = append(ops, Op{Kind: KindGrant, Key: fmt.Sprintf("key-%07d", i), Owner: uint64(i), Lease: time.Duration(i%255+1) * time.Second, Label: "host/app/1", Addr: "10.0.0.1:55555"})
		if len(ops) == 1000 || i == n-1 {
			if res := table.Apply(uint64(2+i), encode(&Entry{Epoch: 1, Stamp: time.Second, Ops: ops})); res.Err != nil || res.Stale {
				tb.Fatalf("%+v", res)
			}
			ops = ops[:0]
		}
	}
	return table
}

func persisted(tb testing.TB, table *Table) []byte {
	tb.Helper()
	var buf bytes.Buffer
	f := table.Freeze()
	defer f.Release()
	if err := f.Persist(&buf); err != nil {
		tb.Fatal(err)
	}
	return buf.Bytes()
}

func TestCorruptSnapshotLeavesStateUnchanged(t *testing.T) {
	checkCorruptSnapshots(t, filled(t, 20))
	checkCorruptSnapshots(t, mixed(t))
	checkCorruptSnapshots(t, withPause(t, filled(t, 2), time.Hour))
}

func checkCorruptSnapshots(t *testing.T, source *Table) {
	good := persisted(t, source)
	table := filled(t, 7)
	before := table.Hash()
	rejected := func(what string, b []byte) {
		t.Helper()
		err := table.Restore(bytes.NewReader(b))
		if !errors.Is(err, ErrSnapshotCorrupt) && !errors.Is(err, ErrVersion) {
			t.Fatalf("%s: %v", what, err)
		}
		if table.Hash() != before {
			t.Fatalf("%s changed the state", what)
		}
	}
	for n := range good {
		rejected(fmt.Sprintf("truncated at %d", n), good[:n])
		flipped := bytes.Clone(good)
		flipped[n] ^= 0x40
		rejected(fmt.Sprintf("byte %d flipped", n), flipped)
	}
	rejected("longer", append(bytes.Clone(good), 0))
	newer := bytes.Clone(good)
	newer[len(snapshotMagic)] = snapshotPaused + 1
	if err := table.Restore(bytes.NewReader(newer)); !errors.Is(err, ErrVersion) {
		t.Errorf("newer version: %v", err)
	}
	if err := table.Restore(bytes.NewReader(good)); err != nil {
		t.Fatal(err)
	}
	if table.Hash() != source.Hash() {
		t.Error("the restored state differs")
	}
}

func TestFrozenViewIsImmutable(t *testing.T) {
	table := filled(t, 5000)
	want := persisted(t, table)
	f := table.Freeze()
	defer f.Release()
	before := f.Hash()
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := range 5000 {
			key := fmt.Sprintf("key-%07d", i)
			g, _ := table.Lookup(key)
			ops := []Op{{Kind: KindKeep, Key: key, Token: g.Token, Lease: 100 * time.Second}}
			if i%2 == 0 {
				ops = append(ops, Op{Kind: KindRelease, Key: key, Token: g.Token})
			}
			table.Apply(uint64(10_000+i), encode(&Entry{Epoch: 1, Stamp: time.Second, Ops: ops}))
		}
	})
	var got bytes.Buffer
	for range 5 {
		got.Reset()
		if err := f.Persist(&got); err != nil {
			t.Fatal(err)
		}
	}
	wg.Wait()
	if got.Len() != len(want) { // the order of grants is unspecified, but their size is fixed
		t.Errorf("%d bytes, want %d", got.Len(), len(want))
	}
	restored := NewTable(fnv1a)
	if err := restored.Restore(&got); err != nil {
		t.Fatal(err)
	}
	if f.Hash() != before || restored.Hash() != before || table.Len() != 2500 {
		t.Errorf("the view changed; %d grants in the table", table.Len())
	}
}

// failingWriter fails after n bytes.
type failingWriter struct{ n int }

var errFull = errors.New("disk full")

func (w *failingWriter) Write(p []byte) (int, error) {
	if w.n -= len(p); w.n < 0 {
		return 0, errFull
	}
	return len(p), nil
}

func TestPersistReturnsWriteError(t *testing.T) {
	f := filled(t, 5000).Freeze()
	defer f.Release()
	for _, n := range []int{0, 10, 70_000, 200_000} {
		if err := f.Persist(&failingWriter{n}); !errors.Is(err, errFull) {
			t.Errorf("after %d bytes: %v", n, err)
		}
	}
}

// A snapshot that violates the table's invariants is rejected even if its checksum is valid.
func TestInconsistentSnapshotIsRejected(t *testing.T) {
	good := Grant{Key: "k", Token: 5, Owner: 1, Lease: 10 * time.Second, Deadline: 12 * time.Second}
	header := state{applied: 9, epoch: 3, clock: 4 * time.Second, lastToken: 5, grants: 1}
	restore := func(s state, grants ...Grant) error {
		record := func(b, body []byte) []byte {
			return append(binary.BigEndian.AppendUint16(b, uint16(len(body))), body...)
		}
		b := record(append([]byte(snapshotMagic), snapshotPlain), appendHeader(nil, &s))
		for i := range grants {
			b = record(b, appendGrant(nil, &grants[i], snapshotPlain))
		}
		b = append(b, 0, 0)
		b = binary.BigEndian.AppendUint64(b, crc64.Checksum(b, crcTable))
		return NewTable(fnv1a).Restore(bytes.NewReader(b))
	}
	if err := restore(header, good); err != nil {
		t.Fatalf("valid snapshot: %v", err)
	}
	with := func(change func(*Grant)) Grant { g := good; change(&g); return g }
	for name, g := range map[string]Grant{
		"no key":             with(func(g *Grant) { g.Key = "" }),
		"long key":           with(func(g *Grant) { g.Key = strings.Repeat("k", MaxKeyLen+1) }),
		"token 0":            with(func(g *Grant) { g.Token = 0 }),
		"token too large":    with(func(g *Grant) { g.Token = 6 }),
		"no lease":           with(func(g *Grant) { g.Lease = 0 }),
		"deadline too late":  with(func(g *Grant) { g.Deadline = 14*time.Second + 1 }),
		"deadline too early": with(func(g *Grant) { g.Deadline = 10*time.Second - 1 }),
		"negative deadline":  with(func(g *Grant) { g.Deadline = -1 }),
		"unknown identity":   with(func(g *Grant) { g.Identity = "of version 2" }),
	} {
		if err := restore(header, g); !errors.Is(err, ErrSnapshotCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
	two := header
	two.grants = 2
	if err := restore(two, good, good); !errors.Is(err, ErrSnapshotCorrupt) {
		t.Errorf("duplicate key: %v", err)
	}
	if err := restore(two, good); !errors.Is(err, ErrSnapshotCorrupt) {
		t.Errorf("fewer grants than the header declares: %v", err)
	}
	negative := header
	negative.clock = -1
	if err := restore(negative, good); !errors.Is(err, ErrSnapshotCorrupt) {
		t.Errorf("a negative clock: %v", err)
	}
}

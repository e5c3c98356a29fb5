package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc64"
	"reflect"
	"slices"
	"testing"
)

func FuzzDecodeEntry(f *testing.F) {
	for _, g := range golden {
		f.Add(encode(&g.entry))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		e, err := DecodeEntry(data)
		if err != nil {
			if !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrVersion) {
				t.Fatalf("%v is neither a corruption error nor a version error", err)
			}
			return
		}
		again, err := DecodeEntry(encode(e))
		if err != nil || !reflect.DeepEqual(again, e) {
			t.Fatalf("%+v became %+v, %v", e, again, err)
		}
	})
}

func FuzzRestore(f *testing.F) {
	f.Add(persisted(f, filled(f, 3)))
	f.Add(persisted(f, mixed(f)))
	f.Add([]byte(snapshotMagic))
	f.Fuzz(func(t *testing.T, data []byte) {
		table := filled(t, 1)
		before := table.Hash()
		if err := table.Restore(bytes.NewReader(data)); err == nil {
			if other := NewTable(fnv1a); other.Restore(bytes.NewReader(persisted(t, table))) != nil || other.Hash() != table.Hash() {
				t.Fatal("a restored state does not survive a snapshot")
			}
		} else if table.Hash() != before {
			t.Fatal("a rejected snapshot changed the state")
		}
	})
}

// FuzzRestoreChecksummed appends a valid checksum to the input, so that the fuzzer gets past the
// checksum test. Any accepted input must yield a consistent table.
func FuzzRestoreChecksummed(f *testing.F) {
	for _, table := range []*Table{filled(f, 0), filled(f, 1), filled(f, 3), mixed(f)} {
		b := persisted(f, table)
		f.Add(b[:len(b)-8])
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		data = binary.BigEndian.AppendUint64(bytes.Clone(data), crc64.Checksum(data, crcTable))
		table := NewTable(fnv1a)
		err := table.Restore(bytes.NewReader(data))
		if err != nil {
			if !errors.Is(err, ErrSnapshotCorrupt) && !errors.Is(err, ErrVersion) {
				t.Fatalf("%v is neither a corruption error nor a version error", err)
			}
			return
		}
		if len(table.Due(1<<63-1, 1<<30, nil)) != table.Len() {
			t.Fatal("the deadline heap does not match the grants")
		}
		for g := range table.Freeze().Grants {
			if h := table.Holders(g.Key, 0, MaxHolders); indexOfToken(h.Grants, g.Token) < 0 || violation(&Op{}, Result{}, h, h, 0) != "" {
				t.Fatalf("%+v among the holders %+v", g, h)
			}
		}
		other := NewTable(fnv1a)
		if other.Restore(bytes.NewReader(persisted(t, table))) != nil || other.Hash() != table.Hash() {
			t.Fatal("a restored state does not survive a snapshot")
		}
	})
}

// FuzzApply applies the operations of any valid entry to a table with every kind of holder. The outcomes
// must be the model's, and the result must survive a snapshot.
func FuzzApply(f *testing.F) {
	for _, g := range golden {
		f.Add(encode(&g.entry))
	}
	f.Add(encode(&Entry{Ops: []Op{sharedGrant("semaphore", 3), {Kind: KindBreak, Key: "semaphore", Token: 80}, sharedGrant("readers", 1)}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		e, err := DecodeEntry(data)
		if err != nil || len(e.Ops) == 0 || e.Ops[0].Kind == KindTakeover {
			return
		}
		table, m := mixed(t), newModel()
		m.clock, m.epoch, m.last, e.Epoch = table.Clock(), table.Epoch(), table.LastToken(), table.Epoch()
		for _, key := range mixedKeys {
			m.grants[key] = table.Holders(key, 0, MaxHolders).Grants
		}
		if got, want := table.Apply(4, encode(e)), m.apply(4, e); !slices.Equal(got.Outcomes, want.Outcomes) {
			t.Fatalf("%+v:\n got %+v\nwant %+v", e, got, want)
		}
		if throughSnapshot(t, table).Hash() != table.Hash() {
			t.Fatal("the state does not survive a snapshot")
		}
	})
}

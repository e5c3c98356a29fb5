package storage

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/hashicorp/raft"
)

var sampleConfiguration = raft.Configuration{Servers: []raft.Server{
	{ID: "n1.0a", Address: "n1.0a@10.0.0.1:7421"}, {ID: "n2.0b", Address: "n2.0b@10.0.0.2:7421"},
}}

// The checksum is a stored format: with another one, every existing snapshot would count as corrupt.
func TestConfigurationSumIsStable(t *testing.T) {
	want, err := os.ReadFile("testdata/meta.crc")
	if got := configurationSum(sampleConfiguration, 35); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %x, want %x (error: %v)", got, want, err)
	}
}

// No flipped bit in meta.json gives any reader other metadata. Without the checksum, as in the snapshots of older
// releases, that holds for everything but the configuration's index.
func TestEveryBitOfSnapshotMetadata(t *testing.T) {
	t.Parallel()
	d := newDir(t, defaultLogStore())
	s := d.open()
	defer s.Close()
	_, trans := raft.NewInmemTransport("")
	sink, err := s.Snapshots.Create(raft.SnapshotVersionMax, 1234, 7, sampleConfiguration, 35, trans)
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(d.Dir, SnapshotsDir, sink.ID())
	if _, err := os.Stat(filepath.Join(dir+TmpSuffix, snapshotSumName)); err != nil {
		t.Fatal("a power cut could leave the snapshot without its checksum: ", err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, snapshotMetaName)
	whole, _ := os.ReadFile(path)
	want, err := readSnapshotMeta(dir)
	if err != nil {
		t.Fatal(err)
	}
	snaps := s.Snapshots.(*failStopSnapshots)
	readAll := func(content []byte) []*raft.SnapshotMeta {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		var accepted []*raft.SnapshotMeta
		if meta, err := readSnapshotMeta(dir); err == nil {
			accepted = append(accepted, meta)
		}
		if meta, rc, err := snaps.openVerified(sink.ID()); err == nil {
			accepted = append(accepted, meta)
			_ = rc.Close()
		}
		return accepted
	}
	for _, hasSum := range []bool{true, false} {
		if !hasSum {
			_ = os.Remove(filepath.Join(dir, snapshotSumName))
		}
		if n := len(readAll(whole)); n != 2 {
			t.Fatalf("with checksum %v, %d of 2 readers accept the intact file", hasSum, n)
		}
		for bit := range 8 * len(whole) {
			flipped := bytes.Clone(whole)
			flipped[bit/8] ^= 1 << (bit % 8)
			for _, got := range readAll(flipped) {
				got.Peers = want.Peers // raft does not use it
				if !hasSum {
					got.ConfigurationIndex = want.ConfigurationIndex
				}
				if !reflect.DeepEqual(got, want) {
					t.Fatalf("with checksum %v, this is accepted: %s", hasSum, flipped)
				}
			}
		}
	}
}

// writeSnapshot stores an empty snapshot that ends at index, and returns its ID.
func (d *testDir) writeSnapshot(s *Store, index uint64) string {
	d.t.Helper()
	_, trans := raft.NewInmemTransport("")
	sink, err := s.Snapshots.Create(raft.SnapshotVersionMax, index, 1, sampleConfiguration, 1, trans)
	if err == nil {
		err = sink.Close()
	}
	if err != nil {
		d.t.Fatal(err)
	}
	return sink.ID()
}

// damageConfiguration changes a member's address in a snapshot's metadata, which remains valid JSON.
func (d *testDir) damageConfiguration(id string) {
	d.t.Helper()
	path := filepath.Join(d.Dir, SnapshotsDir, id, snapshotMetaName)
	meta, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, bytes.Replace(meta, []byte("10.0.0.2"), []byte("10.0.0.3"), 1), 0o600)
	}
	if err != nil {
		d.t.Fatal(err)
	}
}

// Metadata can be damaged after the check at startup. A leader would send it to a follower, which would store it
// with a valid checksum.
func TestOpenVerifiesSnapshotMetadata(t *testing.T) {
	t.Parallel()
	d := newDir(t, defaultLogStore())
	var fault error
	d.OnFail = func(err error) { fault = err }
	s := d.open()
	defer s.Close()
	id := d.writeSnapshot(s, 10)
	open := func() error {
		_, data, err := s.Snapshots.Open(id)
		if err != nil {
			return err
		}
		return data.Close()
	}

	if err := open(); err != nil {
		t.Fatal(err)
	}
	d.damageConfiguration(id)
	if err := open(); !errors.Is(err, errChecksum) || !errors.Is(fault, errChecksum) {
		t.Errorf("Open returned %v, and the storage fault is %v", err, fault)
	}
}

// A node may fall back from a corrupt snapshot to the previous one only if its log has every entry between the two.
func TestFallbackNeedsTheLogBetweenTheSnapshots(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		first, last uint64 // of the log
		want        error
	}{
		"the log has them all":    {11, 20, nil},
		"the log begins too late": {12, 20, errChecksum},
		"the log ends too early":  {11, 19, errChecksum},
	} {
		d := newDir(t, defaultLogStore())
		s := d.open()
		d.writeSnapshot(s, 10)
		d.damageConfiguration(d.writeSnapshot(s, 20))
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}

		err := checkSnapshots(d.Dir, c.first, c.last, slog.New(slog.DiscardHandler))
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

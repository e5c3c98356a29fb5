package fsm

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"fmt"
	"hash"
	"hash/crc64"
	"io"
	"math"
	"slices"
	"time"
)

// Restore replaces the table's state with a snapshot. On error the state is unchanged: the snapshot is
// loaded into a separate table and swapped in only after its checksum has been verified.
func (t *Table) Restore(r io.Reader) error { return t.RestoreWithin(r, math.MaxInt) }

// RestoreWithin is Restore, but it stops with ErrSnapshotTooLarge once the grants take more than maxBytes, as
// counted by [Table.Bytes].
func (t *Table) RestoreWithin(r io.Reader, maxBytes int) error {
	next := NewTable(t.hash)
	if err := next.load(r, maxBytes); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.state = next.state
	t.heap = next.heap
	t.groups = next.groups
	t.memory = next.memory
	t.staged = nil
	t.hasGranted = true
	return nil
}

// checksumReader reads length-prefixed records and adds them to a running checksum.
type checksumReader struct {
	r   *bufio.Reader
	sum hash.Hash64
	buf []byte // the current record; overwritten by the next read
}

func (s *checksumReader) record() ([]byte, error) {
	var n [2]byte
	if _, err := io.ReadFull(s.r, n[:]); err != nil {
		return nil, err
	}
	size := int(binary.BigEndian.Uint16(n[:]))
	s.buf = slices.Grow(s.buf[:0], size)
	b := s.buf[:size]
	if _, err := io.ReadFull(s.r, b); err != nil {
		return nil, err
	}
	_, _ = s.sum.Write(n[:])
	_, _ = s.sum.Write(b)
	return b, nil
}

func (t *Table) load(r io.Reader, maxBytes int) error {
	in := &checksumReader{r: bufio.NewReaderSize(r, 64<<10), sum: crc64.New(crcTable)}
	magic := make([]byte, len(snapshotMagic)+1)
	if _, err := io.ReadFull(in.r, magic); err != nil {
		return fmt.Errorf("%w: %w", ErrSnapshotCorrupt, err)
	}
	_, _ = in.sum.Write(magic)
	version := magic[len(snapshotMagic)]
	if string(magic[:len(snapshotMagic)]) != snapshotMagic {
		return fmt.Errorf("%w: invalid magic number", ErrSnapshotCorrupt)
	} else if version < snapshotPlain || version > snapshotExtended {
		return fmt.Errorf("%w: snapshot version %d, latest supported version is %d", ErrVersion, version, snapshotExtended)
	}
	head, err := in.record()
	if err != nil {
		return fmt.Errorf("%w: header: %w", ErrSnapshotCorrupt, err)
	}
	want, err := t.loadHeader(head, version)
	if err != nil {
		return err
	}
	if err := t.loadGrants(in, version, maxBytes); err != nil {
		return err
	}
	var sum [8]byte
	if _, err := io.ReadFull(in.r, sum[:]); err != nil {
		return fmt.Errorf("%w: checksum: %w", ErrSnapshotCorrupt, err)
	}
	if binary.BigEndian.Uint64(sum[:]) != in.sum.Sum64() || uint64(t.state.grants) != want {
		return fmt.Errorf("%w: checksum or grant count mismatch", ErrSnapshotCorrupt)
	}
	switch _, err := in.r.ReadByte(); {
	case err == nil:
		return fmt.Errorf("%w: trailing data after the checksum", ErrSnapshotCorrupt)
	case err != io.EOF:
		return fmt.Errorf("%w: read after the checksum: %w", ErrSnapshotCorrupt, err)
	}
	return nil
}

func (t *Table) loadHeader(b []byte, version byte) (grants uint64, err error) {
	d := decoder{b: b, input: string(b)}
	s := &t.state
	s.applied = d.u64()
	s.epoch = d.u64()
	s.clock = time.Duration(d.u64())
	s.lastToken = d.u64()
	copy(s.clusterID[:], d.take(16, "cluster id"))
	grants = d.u64()
	s.leader = Takeover{NodeID: d.text(), ClientAddr: d.text(), AdminAddr: d.text(), TokenFloor: d.u64()}
	copy(s.leader.ClusterID[:], d.take(16, "cluster id"))
	if version == snapshotExtended {
		s.longestLease = d.millis()
		if s.longestLease < MaxLease || s.longestLease > MaxExtendedLease {
			d.fail("longest lease")
		}
	}
	if d.err != nil || len(d.b) != 0 || s.clock < 0 || s.clock > maxStamp {
		return 0, fmt.Errorf("%w: invalid header", ErrSnapshotCorrupt)
	}
	return grants, nil
}

// loadGrants reads grants up to and including the empty record that ends them.
func (t *Table) loadGrants(in *checksumReader, version byte, maxBytes int) error {
	var ungrouped []rowRef // the grants in slots other than 0
	for n := 0; t.memory.bytes <= maxBytes; n++ {
		b, err := in.record()
		if err != nil {
			return fmt.Errorf("%w: after %d grants: %w", ErrSnapshotCorrupt, n, err)
		}
		if len(b) == 0 {
			return t.loadGroups(ungrouped)
		}
		g, err := t.decodeGrant(b, version, n)
		if err != nil {
			return err
		}
		at, old := t.find(g.key, g.slot)
		switch {
		case at.occupied() && (g.shared() || old.shared()):
			return conflictError(g.key)
		case at.occupied():
			return fmt.Errorf("%w: duplicate key %q", ErrSnapshotCorrupt, g.key)
		}
		if row := t.put(at, &g); g.slot != 0 {
			ungrouped = append(ungrouped, rowRef{g.token, shardOf(at.hash), uint32(row)})
		}
	}
	return ErrSnapshotTooLarge
}

// rowRef locates a grant while none is removed. It is a fraction of the grant's size, so that loading a
// snapshot takes little more memory than the table.
type rowRef struct {
	token      uint64
	shard, row uint32
}

// loadGroups adds grants that are in their shards to their groups, in token order so that it only appends.
func (t *Table) loadGroups(refs []rowRef) error {
	slices.SortFunc(refs, func(a, b rowRef) int { return cmp.Compare(a.token, b.token) })
	for _, ref := range refs {
		g := t.state.shards[ref.shard].at(int(ref.row))
		if t.conflicts(&g) {
			return conflictError(g.key)
		}
		t.join(&g)
	}
	return nil
}

func conflictError(key string) error {
	return fmt.Errorf("%w: key %q has conflicting holders", ErrSnapshotCorrupt, key)
}

// decodeGrant decodes and validates the record that follows n others.
func (t *Table) decodeGrant(b []byte, version byte, n int) (grantRecord, error) {
	s := &t.state
	d := decoder{b: b, input: string(b)}
	op := Op{Kind: KindStage, Key: d.text(), Token: d.u64(), Owner: d.u64()}
	op.Lease = d.lease(version == snapshotExtended)
	deadline := time.Duration(d.u64())
	op.Label = d.text()
	op.Addr = d.text()
	if version == snapshotExtended {
		op.Identity = d.text()
		op.Value = d.text()
		op.Limit = d.limit()
		op.Slot, op.Released = d.placement()
	} else if version == snapshotIdentities && len(d.b) > 0 {
		op.Identity = d.text()
		if op.Identity == "" {
			d.fail("identity") // would be read as no identity, leaving the grant unprotected
		}
	}
	switch {
	case d.err != nil, len(d.b) != 0, op.Token != 0 && op.validate(1) != nil:
		return grantRecord{}, fmt.Errorf("%w: invalid record after %d grants", ErrSnapshotCorrupt, n)
	case op.Token == 0, op.Token > s.lastToken:
		return grantRecord{}, fmt.Errorf("%w: key %q has invalid token %d (last token is %d)", ErrSnapshotCorrupt, op.Key, op.Token, s.lastToken)
	case deadline < op.Lease, deadline > s.clock+op.Lease, op.Lease > max(s.longestLease, MaxLease):
		return grantRecord{}, fmt.Errorf("%w: key %q has a deadline inconsistent with its lease", ErrSnapshotCorrupt, op.Key)
	}
	g := t.newRecord(&op, op.Token, uint16(op.Slot))
	g.deadline = deadline
	return g, nil
}

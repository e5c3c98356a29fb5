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
	t.hasGranted = true // a snapshot does not record this, so Unused must assume it
	return nil
}

// checksumReader reads length-prefixed records and adds them to a running checksum.
type checksumReader struct {
	r   *bufio.Reader
	sum hash.Hash64
	buf []byte // the current record; overwritten by the next read
}

// record returns the next record without its length. The result is valid until the next call.
func (s *checksumReader) record() ([]byte, error) {
	var prefix [recordPrefixLen]byte
	if _, err := io.ReadFull(s.r, prefix[:]); err != nil {
		return nil, err
	}

	size := int(binary.BigEndian.Uint16(prefix[:]))
	s.buf = slices.Grow(s.buf[:0], size)
	body := s.buf[:size]
	if _, err := io.ReadFull(s.r, body); err != nil {
		return nil, err
	}

	_, _ = s.sum.Write(prefix[:])
	_, _ = s.sum.Write(body)
	return body, nil
}

// load reads a snapshot into t, which must be new and not yet shared. After an error, t must be discarded.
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
	}
	if version < snapshotPlain || version > snapshotPaused {
		return fmt.Errorf("%w: snapshot version %d, latest supported version is %d", ErrVersion, version, snapshotPaused)
	}

	header, err := in.record()
	if err != nil {
		return fmt.Errorf("%w: header: %w", ErrSnapshotCorrupt, err)
	}
	wantGrants, base, err := t.loadHeader(header, version)
	if err != nil {
		return err
	}
	if err := t.loadGrants(in, base, maxBytes); err != nil {
		return err
	}

	var sum [8]byte
	if _, err := io.ReadFull(in.r, sum[:]); err != nil {
		return fmt.Errorf("%w: checksum: %w", ErrSnapshotCorrupt, err)
	}
	if binary.BigEndian.Uint64(sum[:]) != in.sum.Sum64() || uint64(t.state.grants) != wantGrants {
		return fmt.Errorf("%w: checksum or grant count mismatch", ErrSnapshotCorrupt)
	}

	_, err = in.r.ReadByte()
	switch {
	case err == nil:
		return fmt.Errorf("%w: trailing data after the checksum", ErrSnapshotCorrupt)
	case err != io.EOF:
		return fmt.Errorf("%w: read after the checksum: %w", ErrSnapshotCorrupt, err)
	}
	return nil
}

// loadHeader returns the number of grants that follow, and the version of their records.
func (t *Table) loadHeader(b []byte, version byte) (grants uint64, base byte, err error) {
	d := decoder{b: b, input: string(b)}
	s := &t.state
	base = version
	if version == snapshotPaused {
		s.pauseEnd = time.Duration(d.u64())
		base = d.u8()
		if base < snapshotPlain || base > snapshotExtended {
			d.fail("base version")
		}
	}

	s.applied = d.u64()
	s.epoch = d.u64()
	s.clock = time.Duration(d.u64())
	s.lastToken = d.u64()
	copy(s.clusterID[:], d.take(16, "cluster id"))
	grants = d.u64()
	s.leader = Takeover{NodeID: d.text(), ClientAddr: d.text(), AdminAddr: d.text(), TokenFloor: d.u64()}
	copy(s.leader.ClusterID[:], d.take(16, "cluster id"))
	if base == snapshotExtended {
		s.longestLease = d.millis()
		if s.longestLease < MaxLease || s.longestLease > MaxExtendedLease {
			d.fail("longest lease")
		}
	}

	malformed := d.err != nil || len(d.b) != 0
	clockOutOfRange := s.clock < 0 || s.clock > maxStamp
	pauseOutOfRange := version == snapshotPaused && (s.pauseEnd <= s.clock || s.pauseEnd > s.clock+MaxPause)
	if malformed || clockOutOfRange || pauseOutOfRange {
		return 0, 0, fmt.Errorf("%w: invalid header", ErrSnapshotCorrupt)
	}
	return grants, base, nil
}

// loadGrants reads grants up to and including the empty record that ends them.
func (t *Table) loadGrants(in *checksumReader, version byte, maxBytes int) error {
	// Grants come shard by shard, but a group is cheap to build only in token order, so groups are built last. A grant
	// in slot 0 need not be listed: it has no group if it is alone, and otherwise join finds it.
	var ungrouped []rowRef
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

		row := t.put(at, &g)
		if g.slot != 0 {
			ungrouped = append(ungrouped, rowRef{g.token, shardOf(at.hash), uint32(row)})
		}
	}
	return ErrSnapshotTooLarge
}

// rowRef locates a grant in its shard. It is valid until a grant is removed, which moves rows. It is a fraction
// of the grant's size, so that loading a snapshot takes little more memory than the table.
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
	// A record has the fields of a stage operation, and a deadline. Decoding it as one lets Op.validate check it.
	d := decoder{b: b, input: string(b)}
	op := Op{Kind: KindStage, Key: d.text(), Token: d.u64(), Owner: d.u64()}
	if version == snapshotExtended {
		op.Lease = d.millis()
	} else {
		op.Lease = d.seconds()
	}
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

	s := &t.state
	malformed := d.err != nil || len(d.b) != 0
	// The lease began at deadline - op.Lease, which must be a time that the clock has reached.
	impossibleStart := deadline < op.Lease || deadline > s.clock+op.Lease
	leaseTooLong := op.Lease > max(s.longestLease, MaxLease)
	switch {
	case malformed, op.Token != noToken && op.validate(1) != nil: // a missing token gets the more specific error below
		return grantRecord{}, fmt.Errorf("%w: invalid record after %d grants", ErrSnapshotCorrupt, n)
	case op.Token == noToken, op.Token > s.lastToken:
		return grantRecord{}, fmt.Errorf("%w: key %q has invalid token %d (last token is %d)",
			ErrSnapshotCorrupt, op.Key, op.Token, s.lastToken)
	case impossibleStart, leaseTooLong:
		return grantRecord{}, fmt.Errorf("%w: key %q has a deadline inconsistent with its lease", ErrSnapshotCorrupt, op.Key)
	}

	g := t.newRecord(&op, op.Token, uint16(op.Slot))
	g.deadline = deadline
	return g, nil
}

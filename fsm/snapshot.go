package fsm

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc64"
	"io"
	"slices"
	"time"
)

var (
	// ErrSnapshotCorrupt means that a snapshot is truncated, modified or inconsistent.
	ErrSnapshotCorrupt = errors.New("corrupt snapshot")
)

// A snapshot starts with snapshotMagic and a version byte. In version 2, a grant may end with an
// identity. Version 1 is written whenever no grant has one, so that the cluster can be downgraded to a
// release without identities.
const (
	snapshotMagic      = "hfsnap\x00"
	snapshotPlain      = 1
	snapshotIdentities = 2
)

var crcTable = crc64.MakeTable(crc64.ECMA)

// Frozen is an immutable view of the table at one log index. Creating it copies only the list of
// shards; the table copies each shard before modifying it.
type Frozen struct{ state state }

// Freeze returns a view of the current state.
func (t *Table) Freeze() *Frozen {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := &Frozen{state: t.state}
	f.state.shards = slices.Clone(t.state.shards)
	t.state.gen++
	return f
}

// Release frees the view's memory. The view must not be read afterwards, and Persist returns an error.
func (f *Frozen) Release() { f.state.shards = nil }

// Grants calls yield for every grant, shard by shard, until it returns false. Within a
// shard they come in no particular order.
func (f *Frozen) Grants(yield func(Grant) bool) {
	f.each(func(g grantRecord) bool { return yield(g.grant()) })
}

func (f *Frozen) each(yield func(grantRecord) bool) {
	for _, sh := range f.state.shards {
		if sh == nil {
			continue
		}
		for i := range sh.rows {
			if !yield(sh.at(i)) {
				return
			}
		}
	}
}

// Len returns the number of grants in the view.
func (f *Frozen) Len() int { return f.state.grants }

// Clock returns the view's cluster clock.
func (f *Frozen) Clock() time.Duration { return f.state.clock }

// Epoch returns the view's epoch.
func (f *Frozen) Epoch() uint64 { return f.state.epoch }

// Index returns the log index of the last entry applied to the view.
func (f *Frozen) Index() uint64 { return f.state.applied }

// LastToken returns the view's token counter. See Table.LastToken.
func (f *Frozen) LastToken() uint64 { return f.state.lastToken }

// ClusterID returns the view's cluster ID.
func (f *Frozen) ClusterID() [16]byte { return f.state.clusterID }

// Persist writes the view in the snapshot format described in the package documentation. It may run
// concurrently with Apply.
func (f *Frozen) Persist(w io.Writer) error {
	if f.state.shards == nil {
		return errors.New("write snapshot: view already released")
	}
	sum := crc64.New(crcTable)
	out := bufio.NewWriterSize(io.MultiWriter(w, sum), 64<<10)
	buf := append([]byte(snapshotMagic), snapshotPlain)
	if f.state.withIdentity > 0 {
		buf[len(buf)-1] = snapshotIdentities
	}
	begin := len(buf) + 2
	buf = appendHeader(append(buf, 0, 0), &f.state)
	binary.BigEndian.PutUint16(buf[begin-2:], uint16(len(buf)-begin))
	if _, err := out.Write(buf); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	var err error
	body := make([]byte, 0, 4096)
	f.Grants(func(g Grant) bool {
		body = appendGrant(body[:0], &g)
		buf = binary.BigEndian.AppendUint16(buf[:0], uint16(len(body)))
		buf = append(buf, body...)
		_, err = out.Write(buf)
		return err == nil
	})
	if err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	if _, err := out.Write([]byte{0, 0}); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	if err := out.Flush(); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	if _, err := w.Write(binary.BigEndian.AppendUint64(nil, sum.Sum64())); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	return nil
}

func appendHeader(b []byte, s *state) []byte {
	b = binary.BigEndian.AppendUint64(b, s.applied)
	b = binary.BigEndian.AppendUint64(b, s.epoch)
	b = binary.BigEndian.AppendUint64(b, uint64(s.clock))
	b = binary.BigEndian.AppendUint64(b, s.lastToken)
	b = append(b, s.clusterID[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(s.grants))
	t := &s.leader
	b = appendText(b, t.NodeID)
	b = appendText(b, t.ClientAddr)
	b = appendText(b, t.AdminAddr)
	b = binary.BigEndian.AppendUint64(b, t.TokenFloor)
	return append(b, t.ClusterID[:]...)
}

func appendGrant(b []byte, g *Grant) []byte {
	b = appendText(b, g.Key)
	b = binary.BigEndian.AppendUint64(b, g.Token)
	b = binary.BigEndian.AppendUint64(b, g.Owner)
	b = append(b, byte(g.Lease/time.Second))
	b = binary.BigEndian.AppendUint64(b, uint64(g.Deadline))
	b = appendText(b, g.Label)
	b = appendText(b, g.Addr)
	if g.Identity != "" {
		b = appendText(b, g.Identity)
	}
	return b
}

// Restore replaces the table's state with a snapshot. On error the state is unchanged: the snapshot is
// loaded into a separate table and swapped in only after its checksum has been verified.
func (t *Table) Restore(r io.Reader) error {
	next := NewTable(t.hash)
	if err := next.load(r); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.state, t.heap, t.interned = next.state, next.heap, next.interned
	t.staged, t.hasGranted = nil, true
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

func (t *Table) load(r io.Reader) error {
	in := &checksumReader{r: bufio.NewReaderSize(r, 64<<10), sum: crc64.New(crcTable)}
	magic := make([]byte, len(snapshotMagic)+1)
	if _, err := io.ReadFull(in.r, magic); err != nil {
		return fmt.Errorf("%w: %w", ErrSnapshotCorrupt, err)
	}
	_, _ = in.sum.Write(magic)
	version := magic[len(snapshotMagic)]
	if string(magic[:len(snapshotMagic)]) != snapshotMagic {
		return fmt.Errorf("%w: invalid magic number", ErrSnapshotCorrupt)
	} else if version != snapshotPlain && version != snapshotIdentities {
		return fmt.Errorf("%w: snapshot version %d, latest supported version is %d", ErrVersion, version, snapshotIdentities)
	}
	head, err := in.record()
	if err != nil {
		return fmt.Errorf("%w: header: %w", ErrSnapshotCorrupt, err)
	}
	want, err := t.loadHeader(head)
	if err != nil {
		return err
	}
	for {
		b, err := in.record()
		if err != nil {
			return fmt.Errorf("%w: after %d grants: %w", ErrSnapshotCorrupt, t.state.grants, err)
		}
		if len(b) == 0 {
			break
		}
		if err := t.loadGrant(b, version); err != nil {
			return err
		}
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

func (t *Table) loadHeader(b []byte) (grants uint64, err error) {
	d := decoder{b: b, input: string(b)}
	s := &t.state
	s.applied, s.epoch, s.clock, s.lastToken = d.u64(), d.u64(), time.Duration(d.u64()), d.u64()
	copy(s.clusterID[:], d.take(16, "cluster id"))
	grants = d.u64()
	s.leader = Takeover{NodeID: d.text(), ClientAddr: d.text(), AdminAddr: d.text(), TokenFloor: d.u64()}
	copy(s.leader.ClusterID[:], d.take(16, "cluster id"))
	if d.err != nil || len(d.b) != 0 || s.clock < 0 || s.clock > maxStamp {
		return 0, fmt.Errorf("%w: invalid header", ErrSnapshotCorrupt)
	}
	return grants, nil
}

func (t *Table) loadGrant(b []byte, version byte) error {
	s := &t.state
	d := decoder{b: b}
	g := &grantRecord{key: string(d.bytes()), token: d.u64(), owner: d.u64(), lease: d.u8(), deadline: time.Duration(d.u64())}
	label, addr := d.bytes(), d.bytes()
	var identity []byte
	if version >= snapshotIdentities && len(d.b) > 0 {
		if identity = d.bytes(); len(identity) == 0 {
			d.fail("identity") // would be read as no identity, leaving the grant unprotected
		}
	}
	switch {
	case d.err != nil, len(d.b) != 0, g.key == "", len(g.key) > MaxKeyLen, g.lease == 0:
		return fmt.Errorf("%w: invalid record after %d grants", ErrSnapshotCorrupt, s.grants)
	case g.token == 0, g.token > s.lastToken:
		return fmt.Errorf("%w: key %q has invalid token %d (last token is %d)", ErrSnapshotCorrupt, g.key, g.token, s.lastToken)
	case g.deadline < g.leaseDuration(), g.deadline > s.clock+g.leaseDuration():
		return fmt.Errorf("%w: key %q has a deadline inconsistent with its lease", ErrSnapshotCorrupt, g.key)
	}
	at, _ := t.find(g.key)
	if at.occupied() {
		return fmt.Errorf("%w: duplicate key %q", ErrSnapshotCorrupt, g.key)
	}
	g.holder = t.intern(holder{string(label), string(addr), string(identity)})
	t.put(at, g)
	return nil
}

package fsm

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"slices"
	"time"
)

var (
	// ErrSnapshotCorrupt means that a snapshot is truncated, modified or inconsistent.
	ErrSnapshotCorrupt = errors.New("corrupt snapshot")
	// ErrSnapshotTooLarge means that a snapshot's grants exceed the limit given to [Table.RestoreWithin].
	ErrSnapshotTooLarge = errors.New("the snapshot's grants take too much memory")
)

// A snapshot starts with snapshotMagic and a version byte. In version 2, a grant may end with an
// identity. Version 3 has the fields of extended operations. Version 4 puts a pause in front of any of the others.
const (
	snapshotMagic      = "hfsnap\x00"
	snapshotPlain      = 1
	snapshotIdentities = 2
	snapshotExtended   = 3
	snapshotPaused     = 4
)

// recordPrefixLen is the size of the length that precedes the header and each grant.
const recordPrefixLen = 2

// snapshotVersion returns the lowest version that can hold the state, so that a cluster can be downgraded
// while it uses no newer feature.
func (s *state) snapshotVersion() byte {
	if s.paused() {
		return snapshotPaused
	}
	return s.baseVersion()
}

// baseVersion returns the lowest version that can hold the state apart from its pause.
func (s *state) baseVersion() byte {
	switch {
	case s.extended():
		return snapshotExtended
	case s.withIdentity > 0:
		return snapshotIdentities
	}
	return snapshotPlain
}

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
	t.state.gen++ // makes mutableShard copy each shard that the view shares
	return f
}

// Release frees the view's memory. The view must not be read afterwards, and Persist returns an error.
func (f *Frozen) Release() { f.state.shards = nil }

// Grants calls yield for every grant, shard by shard, until it returns false. Within a
// shard they come in no particular order, and the holders of one key are in different shards.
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

// Extended is Table.Extended for the view.
func (f *Frozen) Extended() bool { return f.state.extended() }

// LongestLease is Table.LongestLease for the view.
func (f *Frozen) LongestLease() time.Duration { return max(f.state.longestLease, MaxLease) }

// Persist writes the view in the snapshot format described in the package documentation. It may run
// concurrently with Apply.
func (f *Frozen) Persist(w io.Writer) error {
	if f.state.shards == nil {
		return errors.New("write snapshot: view already released")
	}

	sum := crc64.New(crcTable)
	out := bufio.NewWriterSize(io.MultiWriter(w, sum), 64<<10)
	version := f.state.baseVersion()

	buf := append([]byte(snapshotMagic), f.state.snapshotVersion())
	buf = append(buf, 0, 0) // the header's length, which is filled in once it is known
	headerAt := len(buf)
	buf = appendHeader(buf, &f.state)
	binary.BigEndian.PutUint16(buf[headerAt-recordPrefixLen:], uint16(len(buf)-headerAt))
	if _, err := out.Write(buf); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}

	var err error
	body := make([]byte, 0, 4096)
	f.Grants(func(g Grant) bool {
		body = appendGrant(body[:0], &g, version)
		buf = binary.BigEndian.AppendUint16(buf[:0], uint16(len(body)))
		buf = append(buf, body...)
		_, err = out.Write(buf)
		return err == nil
	})
	if err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	if _, err := out.Write([]byte{0, 0}); err != nil { // an empty record ends the grants
		return fmt.Errorf("write snapshot: %w", err)
	}

	// Bytes reach the checksum only when they leave the buffer. The checksum does not cover itself, so it goes to w.
	if err := out.Flush(); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	if _, err := w.Write(binary.BigEndian.AppendUint64(nil, sum.Sum64())); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	return nil
}

func appendHeader(b []byte, s *state) []byte {
	if s.paused() {
		b = binary.BigEndian.AppendUint64(b, uint64(s.pauseEnd))
		b = append(b, s.baseVersion())
	}

	b = binary.BigEndian.AppendUint64(b, s.applied)
	b = binary.BigEndian.AppendUint64(b, s.epoch)
	b = binary.BigEndian.AppendUint64(b, uint64(s.clock))
	b = binary.BigEndian.AppendUint64(b, s.lastToken)
	b = append(b, s.clusterID[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(s.grants))

	leader := &s.leader
	b = appendText(b, leader.NodeID)
	b = appendText(b, leader.ClientAddr)
	b = appendText(b, leader.AdminAddr)
	b = binary.BigEndian.AppendUint64(b, leader.TokenFloor)
	b = append(b, leader.ClusterID[:]...)

	if s.extended() {
		b = appendMillis(b, s.longestLease)
	}
	return b
}

func appendGrant(b []byte, g *Grant, version byte) []byte {
	b = appendText(b, g.Key)
	b = binary.BigEndian.AppendUint64(b, g.Token)
	b = binary.BigEndian.AppendUint64(b, g.Owner)
	if version == snapshotExtended {
		b = appendMillis(b, g.Lease)
	} else {
		b = append(b, byte(g.Lease/time.Second))
	}
	b = binary.BigEndian.AppendUint64(b, uint64(g.Deadline))
	b = appendText(b, g.Label)
	b = appendText(b, g.Addr)

	if version == snapshotExtended {
		b = appendText(b, g.Identity)
		b = appendText(b, g.Value)
		b = binary.BigEndian.AppendUint32(b, g.Limit)
		return appendPlacement(b, g.Slot, g.Released)
	}
	if g.Identity != "" { // optional in version 2, where the record's length shows whether it is present
		b = appendText(b, g.Identity)
	}
	return b
}

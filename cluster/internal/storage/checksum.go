package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"slices"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

var crcTable = crc32.MakeTable(crc32.Castagnoli)

const sealLen = 4

// maxWriteBuffer is the largest buffer that write keeps for reuse, in bytes.
const maxWriteBuffer = 4 << 20

var errSeal = errors.New("checksum does not match: the disk returned other bytes than were written; remove the data directory and let the node rejoin")

// keyValues is the part of raft.StableStore that sealedStore builds on.
type keyValues interface {
	Get(k []byte) ([]byte, error)
	Set(k, v []byte) error
}

// sealedStore keeps a checksum with everything it stores. Neither bbolt nor the
// segments of the log have one that is looked at when an entry is read: a flipped bit
// would come back as another term, vote or grant.
type sealedStore struct {
	kv   keyValues
	log  raft.LogStore // kv itself, or segments
	mark *mark         // told of every write
	room []byte        // for the copies that write makes; the log has one writer, and keeps none of them
}

func (s *sealedStore) FirstIndex() (uint64, error) { return s.log.FirstIndex() }
func (s *sealedStore) LastIndex() (uint64, error)  { return s.log.LastIndex() }

// IsMonotonic has raft delete the whole log when a snapshot from the leader has taken
// its place: what is left of it need not be what the leader has.
func (s *sealedStore) IsMonotonic() bool { return true }

// beginAnew deletes the log where the next entry does not follow its last. A snapshot has
// taken its place then, and the process ended before raft had deleted it.
func (s *sealedStore) beginAnew(next uint64) error {
	last, err := s.log.LastIndex()
	if err != nil || last == 0 || next <= last+1 {
		return err
	}
	return s.clear()
}

// clear deletes the whole log.
func (s *sealedStore) clear() error {
	last, err := s.log.LastIndex()
	if err != nil {
		return err
	}
	if err := s.mark.deleting(0, last, 0, last); err != nil {
		return err
	}
	return clearLog(s.log)
}

func (s *sealedStore) DeleteRange(lo, hi uint64) error {
	first, err := s.log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.log.LastIndex()
	if err != nil {
		return err
	}
	if err := s.mark.deleting(lo, hi, first, last); err != nil {
		return err
	}
	return s.log.DeleteRange(lo, hi)
}

func logSum(l *raft.Log, data []byte) uint32 {
	var h [17]byte
	binary.BigEndian.PutUint64(h[0:], l.Index)
	binary.BigEndian.PutUint64(h[8:], l.Term)
	h[16] = byte(l.Type)
	return crc32.Update(crc32.Checksum(h[:], crcTable), crcTable, data)
}

// StoreLogs implements raft.LogStore.
func (s *sealedStore) StoreLogs(logs []*raft.Log) error {
	if err := s.write(logs); err != nil {
		return err
	}
	return s.mark.stored(logs[len(logs)-1].Index)
}

// write stores copies with the checksum behind the data: raft goes on using the
// entries it passed. The mark does not count them yet.
func (s *sealedStore) write(logs []*raft.Log) error {
	if err := s.beginAnew(logs[0].Index); err != nil {
		return err
	}
	sealed := make([]raft.Log, len(logs))
	ptrs := make([]*raft.Log, len(logs))
	size := 0
	for _, l := range logs {
		size += len(l.Data) + sealLen
	}
	buf := slices.Grow(s.room, size)
	if cap(buf) <= maxWriteBuffer {
		s.room = buf
	}
	for i, l := range logs {
		sealed[i] = *l
		start := len(buf)
		buf = append(buf, l.Data...)
		buf = binary.BigEndian.AppendUint32(buf, logSum(l, l.Data))
		sealed[i].Data = buf[start:len(buf):len(buf)]
		ptrs[i] = &sealed[i]
	}
	return s.log.StoreLogs(ptrs)
}

// GetLog returns raft.ErrLogNotFound for a missing entry and an error that names
// the index for one that was altered.
func (s *sealedStore) GetLog(index uint64, out *raft.Log) error {
	var l raft.Log
	err := s.log.GetLog(index, &l)
	// The segments' library may close a file that was just deleted under who still reads it.
	for tries := 0; errors.Is(err, fs.ErrClosed) && tries < 10; tries++ {
		err = s.log.GetLog(index, &l)
	}
	if err != nil {
		if errors.Is(err, raft.ErrLogNotFound) {
			return raft.ErrLogNotFound
		}
		return fmt.Errorf("log entry %d: %w", index, err)
	}
	n := len(l.Data) - sealLen
	if n < 0 || l.Index != index || binary.BigEndian.Uint32(l.Data[n:]) != logSum(&l, l.Data[:n]) {
		return fmt.Errorf("log entry %d: %w", index, errSeal)
	}
	l.Data = l.Data[:n:n]
	if n == 0 {
		l.Data = nil
	}
	*out = l
	return nil
}

func stableSum(k, v []byte) uint32 {
	return crc32.Update(crc32.Checksum(k, crcTable), crcTable, v)
}

func (s *sealedStore) Set(k, v []byte) error {
	if err := s.kv.Set(k, binary.BigEndian.AppendUint32(append([]byte(nil), v...), stableSum(k, v))); err != nil {
		return err
	}
	return s.mark.set(k, v)
}

// Get returns raftboltdb.ErrKeyNotFound for a missing key.
func (s *sealedStore) Get(k []byte) ([]byte, error) {
	v, err := s.kv.Get(k)
	if err != nil {
		return nil, err
	}
	n := len(v) - sealLen
	if n < 0 || binary.BigEndian.Uint32(v[n:]) != stableSum(k, v[:n]) {
		return nil, fmt.Errorf("%s: %w", k, errSeal)
	}
	return v[:n:n], nil
}

func (s *sealedStore) SetUint64(k []byte, v uint64) error {
	return s.Set(k, binary.BigEndian.AppendUint64(nil, v))
}

func (s *sealedStore) GetUint64(k []byte) (uint64, error) {
	v, err := s.Get(k)
	if err != nil {
		return 0, err
	}
	if len(v) != 8 {
		return 0, fmt.Errorf("%s: %w", k, errSeal)
	}
	return binary.BigEndian.Uint64(v), nil
}

// uint64OrZero is GetUint64 with 0 for a missing key.
func (s *sealedStore) uint64OrZero(k []byte) (uint64, error) {
	v, err := s.GetUint64(k)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return 0, nil
	}
	return v, err
}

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

const checksumLen = 4

// maxWriteBuffer is the largest buffer that write keeps for reuse, in bytes.
const maxWriteBuffer = 4 << 20

var errChecksum = errors.New("checksum mismatch: the disk returned corrupt data")

// keyValues is the part of raft.StableStore that checksumStore builds on.
type keyValues interface {
	Get(k []byte) ([]byte, error)
	Set(k, v []byte) error
}

// checksumStore appends a CRC-32C to every log entry and stable store value, and keeps the watermark up to
// date. Neither bbolt nor raft-wal verifies a checksum when an entry is read, so a flipped bit would
// otherwise come back as a different term, vote or grant.
type checksumStore struct {
	kv        keyValues
	log       raft.LogStore // bbolt or raft-wal
	watermark *watermark    // updated after every write; may be nil
	buf       []byte        // reused by write: the log has one writer, and the store below keeps no reference
}

func (s *checksumStore) FirstIndex() (uint64, error) { return s.log.FirstIndex() }
func (s *checksumStore) LastIndex() (uint64, error)  { return s.log.LastIndex() }

// IsMonotonic makes raft delete the whole log after InstallSnapshot. Entries that remained might differ
// from the leader's.
func (s *checksumStore) IsMonotonic() bool { return true }

// clearBeforeGap deletes the log if appending at next would leave a gap. That happens when the process
// crashed after installing a snapshot and before raft deleted the log that it replaced.
func (s *checksumStore) clearBeforeGap(next uint64) error {
	last, err := s.log.LastIndex()
	if err != nil {
		return err
	}
	leavesGap := last > 0 && next > last+1
	if !leavesGap {
		return nil
	}
	return s.clear()
}

// clear deletes the whole log.
func (s *checksumStore) clear() error {
	last, err := s.log.LastIndex()
	if err != nil {
		return err
	}
	if err := s.watermark.beforeDelete(0, last, 0, last); err != nil {
		return err
	}
	return clearLog(s.log)
}

func (s *checksumStore) DeleteRange(lo, hi uint64) error {
	first, err := s.log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.log.LastIndex()
	if err != nil {
		return err
	}

	if err := s.watermark.beforeDelete(lo, hi, first, last); err != nil {
		return err
	}
	return s.log.DeleteRange(lo, hi)
}

// entryChecksum covers the index, term, type and data, but not AppendedAt.
func entryChecksum(l *raft.Log, data []byte) uint32 {
	var header [17]byte // index:8 term:8 type:1
	binary.BigEndian.PutUint64(header[0:], l.Index)
	binary.BigEndian.PutUint64(header[8:], l.Term)
	header[16] = byte(l.Type)
	return crc32.Update(crc32.Checksum(header[:], crcTable), crcTable, data)
}

// StoreLogs implements raft.LogStore.
func (s *checksumStore) StoreLogs(logs []*raft.Log) error {
	if err := s.write(logs); err != nil {
		return err
	}
	return s.watermark.noteAppend(logs[len(logs)-1].Index)
}

// write appends the entries with a checksum after their data. It copies them, because raft keeps using the
// originals. It does not advance the watermark.
func (s *checksumStore) write(logs []*raft.Log) error {
	if err := s.clearBeforeGap(logs[0].Index); err != nil {
		return err
	}

	// The data of all copies shares one buffer, which is grown once.
	copies := make([]raft.Log, len(logs))
	ptrs := make([]*raft.Log, len(logs))
	size := 0
	for _, l := range logs {
		size += len(l.Data) + checksumLen
	}
	buf := slices.Grow(s.buf, size)
	if cap(buf) <= maxWriteBuffer {
		s.buf = buf
	}

	for i, l := range logs {
		copies[i] = *l
		start := len(buf)
		buf = append(buf, l.Data...)
		buf = binary.BigEndian.AppendUint32(buf, entryChecksum(l, l.Data))
		copies[i].Data = buf[start:len(buf):len(buf)]
		ptrs[i] = &copies[i]
	}
	return s.log.StoreLogs(ptrs)
}

// GetLog returns raft.ErrLogNotFound for a missing entry, and an error that names the index for a corrupt
// one.
func (s *checksumStore) GetLog(index uint64, out *raft.Log) error {
	var entry raft.Log
	err := s.log.GetLog(index, &entry)
	// raft-wal may close a segment that was just deleted while a reader is still using it.
	for tries := 0; errors.Is(err, fs.ErrClosed) && tries < 10; tries++ {
		err = s.log.GetLog(index, &entry)
	}
	if err != nil {
		if errors.Is(err, raft.ErrLogNotFound) {
			return raft.ErrLogNotFound
		}
		return fmt.Errorf("log entry %d: %w", index, err)
	}

	dataLen := len(entry.Data) - checksumLen
	intact := dataLen >= 0 && entry.Index == index &&
		binary.BigEndian.Uint32(entry.Data[dataLen:]) == entryChecksum(&entry, entry.Data[:dataLen])
	if !intact {
		return fmt.Errorf("log entry %d: %w", index, errChecksum)
	}

	entry.Data = entry.Data[:dataLen:dataLen]
	if dataLen == 0 {
		entry.Data = nil
	}
	*out = entry
	return nil
}

func valueChecksum(k, v []byte) uint32 {
	return crc32.Update(crc32.Checksum(k, crcTable), crcTable, v)
}

// withChecksum returns a copy of v, followed by a checksum that covers the key too.
func withChecksum(k, v []byte) []byte {
	return binary.BigEndian.AppendUint32(slices.Clone(v), valueChecksum(k, v))
}

func (s *checksumStore) Set(k, v []byte) error {
	if err := s.kv.Set(k, withChecksum(k, v)); err != nil {
		return err
	}
	return s.watermark.noteValue(k, v)
}

// Get returns raftboltdb.ErrKeyNotFound for a missing key.
func (s *checksumStore) Get(k []byte) ([]byte, error) {
	v, err := s.kv.Get(k)
	if err != nil {
		return nil, err
	}

	valueLen := len(v) - checksumLen
	intact := valueLen >= 0 && binary.BigEndian.Uint32(v[valueLen:]) == valueChecksum(k, v[:valueLen])
	if !intact {
		return nil, fmt.Errorf("%s: %w", k, errChecksum)
	}
	return v[:valueLen:valueLen], nil
}

func (s *checksumStore) SetUint64(k []byte, v uint64) error {
	return s.Set(k, binary.BigEndian.AppendUint64(nil, v))
}

func (s *checksumStore) GetUint64(k []byte) (uint64, error) {
	v, err := s.Get(k)
	if err != nil {
		return 0, err
	}
	if len(v) != 8 {
		return 0, fmt.Errorf("%s: %w", k, errChecksum)
	}
	return binary.BigEndian.Uint64(v), nil
}

// uint64OrZero is GetUint64 with 0 for a missing key.
func (s *checksumStore) uint64OrZero(k []byte) (uint64, error) {
	v, err := s.GetUint64(k)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return 0, nil
	}
	return v, err
}

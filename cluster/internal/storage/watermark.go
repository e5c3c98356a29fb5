package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/internal/atomicfile"
)

// Both stores roll back a torn write when they are opened: bbolt to the older of its two meta pages,
// raft-wal to the last batch with a valid checksum. Neither can tell a write that never finished from one
// that finished and was corrupted later. In the second case the node would forget entries or a vote that it
// has acknowledged, and go on voting.
//
// A small separate file therefore holds a high-water mark of what is durable. It is written after each
// fsync of the store and is not fsynced itself. After a power cut it can lag by whatever the kernel had not
// written back, but it is never ahead. A store that is behind its watermark is corrupt.

const (
	watermarkKind  = "hfmark"
	watermarkMagic = watermarkKind + "01" // the digits are the format's version
)

// The offsets of the file's big-endian fields, which follow the magic number.
const (
	watermarkLastAt      = 8  // uint64
	watermarkTermAt      = 16 // uint64
	watermarkVoteTermAt  = 24 // uint64
	watermarkCandidateAt = 32 // uint32
	watermarkChecksumAt  = 36 // uint32: CRC-32C of everything before it
	watermarkLen         = 40
)

// unknownCandidate is position.candidate if no candidate has been recorded for the vote.
const unknownCandidate = 0

// watermark is a lower bound on what the store holds. It is safe for concurrent use. A nil watermark
// ignores writes to the store.
type watermark struct {
	mu  sync.Mutex
	dir string // the data directory
	f   *os.File
	position
}

// position is the end of the log together with raft's term and vote.
type position struct {
	last      uint64 // index of the last log entry, 0 = none
	term      uint64
	voteTerm  uint64 // term of the last vote
	candidate uint32 // checksum of the candidate voted for, or unknownCandidate
}

// openWatermark reads the watermark of a data directory, or creates one at the zero position.
func openWatermark(dir string) (*watermark, error) {
	path := filepath.Join(dir, watermarkName)
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}

	m := &watermark{dir: dir, f: f}
	buf := make([]byte, watermarkLen)
	n, err := io.ReadFull(f, buf)
	switch {
	case errors.Is(err, io.EOF): // the file is empty, and so new
		err = m.write()
		if err == nil {
			err = m.sync(dir)
		}
	case err == nil || errors.Is(err, io.ErrUnexpectedEOF):
		err = m.decode(buf[:n])
		if err != nil {
			err = openError(path, err)
		}
	}
	if err != nil {
		_ = f.Close()
		return nil, err
	}
	return m, nil
}

func (m *watermark) decode(b []byte) error {
	magic := string(b[:min(len(b), len(watermarkMagic))])
	isWatermark := len(magic) == len(watermarkMagic) && strings.HasPrefix(magic, watermarkKind)
	if isWatermark && magic > watermarkMagic {
		return errNewer
	}
	if len(b) != watermarkLen || magic != watermarkMagic {
		return errors.New("wrong size or magic number")
	}
	if binary.BigEndian.Uint32(b[watermarkChecksumAt:]) != crc32.Checksum(b[:watermarkChecksumAt], crcTable) {
		return errChecksum
	}

	m.last = binary.BigEndian.Uint64(b[watermarkLastAt:])
	m.term = binary.BigEndian.Uint64(b[watermarkTermAt:])
	m.voteTerm = binary.BigEndian.Uint64(b[watermarkVoteTermAt:])
	m.candidate = binary.BigEndian.Uint32(b[watermarkCandidateAt:])
	return nil
}

// write overwrites the file with the current position, without an fsync.
func (m *watermark) write() error {
	var b [watermarkLen]byte
	copy(b[:], watermarkMagic)
	binary.BigEndian.PutUint64(b[watermarkLastAt:], m.last)
	binary.BigEndian.PutUint64(b[watermarkTermAt:], m.term)
	binary.BigEndian.PutUint64(b[watermarkVoteTermAt:], m.voteTerm)
	binary.BigEndian.PutUint32(b[watermarkCandidateAt:], m.candidate)
	binary.BigEndian.PutUint32(b[watermarkChecksumAt:], crc32.Checksum(b[:watermarkChecksumAt], crcTable))
	_, err := m.f.WriteAt(b[:], 0)
	return err
}

func (m *watermark) sync(dir string) error {
	if err := m.f.Sync(); err != nil {
		return err
	}
	return atomicfile.SyncDir(dir)
}

// ProbeFsync makes one small write durable, so that the caller can time the disk without appending to the log.
// It rewrites the watermark, which may be synced at any time. Like any storage fault, a failure ends the calling
// goroutine.
func (s *Store) ProbeFsync() error {
	defer s.guard.fsyncs.latest.begin(1).end()
	return s.guard.run(OpProbe, s.guard.timeout, func() error {
		m := s.watermark
		m.mu.Lock()
		err := m.write()
		m.mu.Unlock() // appends must not wait for this fsync
		if err != nil {
			return err
		}
		return dataSync(m.f)
	})
}

// noteAppend records that the log is durable up to last.
func (m *watermark) noteAppend(last uint64) error {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last = last
	return m.write()
}

// beforeDelete lowers the watermark before lo..hi is deleted from a log that holds first..last. It fsyncs,
// because the deletion may survive a power cut and the watermark must not then be ahead.
func (m *watermark) beforeDelete(lo, hi, first, last uint64) error {
	if m == nil || hi < last {
		return nil // a prefix is deleted, and the last entry stays
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.last = 0
	if lo > first { // only a suffix is deleted
		m.last = lo - 1
	}
	if err := m.write(); err != nil {
		return err
	}
	return m.f.Sync()
}

// noteValue records a write to the stable store. Raft writes a vote's term first and its candidate second,
// so the candidate is unknown in between.
func (m *watermark) noteValue(k, v []byte) error {
	if m == nil {
		return nil
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case bytes.Equal(k, keyCurrentTerm):
		m.term = binary.BigEndian.Uint64(v)
	case bytes.Equal(k, keyLastVoteTerm):
		m.voteTerm = binary.BigEndian.Uint64(v)
		m.candidate = unknownCandidate
	case bytes.Equal(k, keyLastVoteCand):
		m.candidate = crc32.Checksum(v, crcTable)
	default:
		return nil
	}
	return m.write()
}

// resetTerm durably sets the watermark's term to 0, before the store's term is reset.
func (m *watermark) resetTerm() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.term = 0
	if err := m.write(); err != nil {
		return err
	}
	return m.f.Sync()
}

// currentPosition reads the store's position.
func (s *checksumStore) currentPosition() (pos position, err error) {
	if pos.last, err = s.LastIndex(); err != nil {
		return pos, err
	}
	if pos.term, err = s.uint64OrZero(keyCurrentTerm); err != nil {
		return pos, err
	}
	if pos.voteTerm, err = s.uint64OrZero(keyLastVoteTerm); err != nil {
		return pos, err
	}

	candidate, err := s.Get(keyLastVoteCand)
	if err == nil {
		pos.candidate = crc32.Checksum(candidate, crcTable)
	} else if okOrNotFound(err) {
		err = nil
	}
	return pos, err
}

// check returns an error if the store is behind the watermark. If it is ahead, the process ended between a
// write and the update of the watermark, so that write may not be durable.
func (m *watermark) check(s *checksumStore) (ahead bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	stored, err := s.currentPosition()
	if err != nil {
		return false, err
	}
	snapshot, err := newestSnapshotIndex(m.dir)
	if err != nil {
		return false, err
	}

	snapshotCoversLog := snapshot == m.last // it then has the entries that the log lacks
	otherCandidate := m.candidate != unknownCandidate && stored.candidate != m.candidate
	switch {
	case stored.last < m.last && !snapshotCoversLog:
		return false, fmt.Errorf("the log ends at entry %d, but entry %d was written", stored.last, m.last)
	case stored.term < m.term:
		return false, fmt.Errorf("the term is %d, but term %d was written", stored.term, m.term)
	case stored.voteTerm < m.voteTerm:
		return false, fmt.Errorf("the last vote is for term %d, but a vote for term %d was written",
			stored.voteTerm, m.voteTerm)
	case stored.voteTerm == m.voteTerm && otherCandidate:
		return false, errors.New("the last vote is not for the candidate that was written")
	}

	// resync will advance the watermark to the last index. Verify that entry, so that a corrupt index is not adopted.
	if stored.last > m.last {
		if err := s.GetLog(stored.last, new(raft.Log)); err != nil {
			return false, err
		}
	}
	return stored != m.position, nil
}

// hasCandidate reports whether both halves of the vote in the given term were recorded.
func (m *watermark) hasCandidate(voteTerm uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.voteTerm == voteTerm && m.candidate != unknownCandidate
}

// advanceTo moves the watermark to the store's position.
func (m *watermark) advanceTo(s *checksumStore) error {
	stored, err := s.currentPosition()
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.position = stored
	return m.write()
}

func (m *watermark) close() error { return m.f.Close() }

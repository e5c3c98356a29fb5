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
	watermarkMagic = "hfmark01"
	watermarkLen   = 40 // magic:8 last:8 term:8 voted:8 candidate:4 crc:4
)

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
	candidate uint32 // checksum of the candidate voted for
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
	case errors.Is(err, io.EOF): // new
		if err = m.write(); err == nil {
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
	if len(b) >= 8 && string(b[:6]) == watermarkMagic[:6] && string(b[:8]) > watermarkMagic {
		return errNewer
	}
	if len(b) != watermarkLen || string(b[:8]) != watermarkMagic {
		return errors.New("wrong size or magic number")
	}
	if binary.BigEndian.Uint32(b[watermarkLen-4:]) != crc32.Checksum(b[:watermarkLen-4], crcTable) {
		return errChecksum
	}
	m.last = binary.BigEndian.Uint64(b[8:])
	m.term = binary.BigEndian.Uint64(b[16:])
	m.voteTerm = binary.BigEndian.Uint64(b[24:])
	m.candidate = binary.BigEndian.Uint32(b[32:])
	return nil
}

func (m *watermark) write() error {
	var b [watermarkLen]byte
	copy(b[:], watermarkMagic)
	binary.BigEndian.PutUint64(b[8:], m.last)
	binary.BigEndian.PutUint64(b[16:], m.term)
	binary.BigEndian.PutUint64(b[24:], m.voteTerm)
	binary.BigEndian.PutUint32(b[32:], m.candidate)
	binary.BigEndian.PutUint32(b[watermarkLen-4:], crc32.Checksum(b[:watermarkLen-4], crcTable))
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
	if lo > first {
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
		m.candidate = 0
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
func (s *checksumStore) currentPosition() (r position, err error) {
	if r.last, err = s.LastIndex(); err != nil {
		return r, err
	}
	if r.term, err = s.uint64OrZero(keyCurrentTerm); err != nil {
		return r, err
	}
	if r.voteTerm, err = s.uint64OrZero(keyLastVoteTerm); err != nil {
		return r, err
	}
	cand, err := s.Get(keyLastVoteCand)
	if err == nil {
		r.candidate = crc32.Checksum(cand, crcTable)
	} else if okOrNotFound(err) {
		err = nil
	}
	return r, err
}

// check returns an error if the store is behind the watermark. If it is ahead, the process ended between a
// write and the update of the watermark, so that write may not be durable.
func (m *watermark) check(s *checksumStore) (ahead bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now, err := s.currentPosition()
	if err != nil {
		return false, err
	}
	snapshot, err := newestSnapshotIndex(m.dir)
	switch {
	case err != nil:
		return false, err
	case now.last < m.last && snapshot != m.last: // a snapshot of the whole log has the missing entries
		return false, fmt.Errorf("the log ends at entry %d, but entry %d was written", now.last, m.last)
	case now.term < m.term:
		return false, fmt.Errorf("the term is %d, but term %d was written", now.term, m.term)
	case now.voteTerm < m.voteTerm:
		return false, fmt.Errorf("the last vote is for term %d, but a vote for term %d was written", now.voteTerm, m.voteTerm)
	case now.voteTerm == m.voteTerm && m.candidate != 0 && now.candidate != m.candidate: // 0 = candidate unknown
		return false, errors.New("the last vote is not for the candidate that was written")
	}
	if now.last > m.last { // a corrupt index must not become the watermark
		if err := s.GetLog(now.last, new(raft.Log)); err != nil {
			return false, err
		}
	}
	return now != m.position, nil
}

// hasCandidate reports whether both halves of the vote in the given term were recorded.
func (m *watermark) hasCandidate(voted uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.voteTerm == voted && m.candidate != 0
}

// advanceTo moves the watermark to the store's position.
func (m *watermark) advanceTo(s *checksumStore) error {
	now, err := s.currentPosition()
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.position = now
	return m.write()
}

func (m *watermark) close() error { return m.f.Close() }

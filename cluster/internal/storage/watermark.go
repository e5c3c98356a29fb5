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
)

// A store that was cut off in the middle of a write goes back, when it is opened,
// to what was there before: bbolt to the older of two meta pages, a log file to the
// last batch whose checksum holds. It cannot tell a write that was never finished
// from one that was, and was damaged later. That would be a node which forgets what
// it has acknowledged, and votes.
//
// So a second, small file says how far the store has come. It is written after
// each write that was synced, and not synced itself: it can lag behind after a power
// cut, by what the kernel had not written back yet, but never claims too much.
// A store that has less than the mark says is damaged.

const (
	markName  = "raft.mark"
	markMagic = "hfmark01"
	markLen   = 40 // magic:8 last:8 term:8 voted:8 candidate:4 crc:4
)

var keyLastVoteCand = []byte("LastVoteCand")

// mark is what the store held at least. Its methods are safe for any number of
// goroutines; a nil mark notes nothing.
type mark struct {
	mu sync.Mutex
	f  *os.File
	reach
}

// reach is how far a store has come.
type reach struct {
	last  uint64 // index of the last log entry, 0 = none
	term  uint64
	voted uint64 // term of the last vote
	cand  uint32 // checksum of the candidate voted for
}

// openMark reads the mark of a data directory, or makes one that claims nothing.
func openMark(dir string) (*mark, error) {
	path := filepath.Join(dir, markName)
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	m := &mark{f: f}
	buf := make([]byte, markLen)
	n, err := io.ReadFull(f, buf)
	switch {
	case errors.Is(err, io.EOF): // new
		if err = m.write(); err == nil {
			err = m.sync(dir)
		}
	case err == nil || errors.Is(err, io.ErrUnexpectedEOF):
		err = m.decode(buf[:n])
		if err != nil {
			err = damaged(path, err)
		}
	}
	if err != nil {
		_ = f.Close()
		return nil, err
	}
	return m, nil
}

func (m *mark) decode(b []byte) error {
	if len(b) >= 8 && string(b[:6]) == markMagic[:6] && string(b[:8]) > markMagic {
		return errNewer
	}
	if len(b) != markLen || string(b[:8]) != markMagic {
		return errors.New("it is not what this node wrote")
	}
	if binary.BigEndian.Uint32(b[markLen-4:]) != crc32.Checksum(b[:markLen-4], crcTable) {
		return errSeal
	}
	m.last, m.term = binary.BigEndian.Uint64(b[8:]), binary.BigEndian.Uint64(b[16:])
	m.voted, m.cand = binary.BigEndian.Uint64(b[24:]), binary.BigEndian.Uint32(b[32:])
	return nil
}

func (m *mark) write() error {
	var b [markLen]byte
	copy(b[:], markMagic)
	binary.BigEndian.PutUint64(b[8:], m.last)
	binary.BigEndian.PutUint64(b[16:], m.term)
	binary.BigEndian.PutUint64(b[24:], m.voted)
	binary.BigEndian.PutUint32(b[32:], m.cand)
	binary.BigEndian.PutUint32(b[markLen-4:], crc32.Checksum(b[:markLen-4], crcTable))
	_, err := m.f.WriteAt(b[:], 0)
	return err
}

func (m *mark) sync(dir string) error {
	if err := m.f.Sync(); err != nil {
		return err
	}
	return syncDir(dir)
}

// stored notes that the log reaches to last.
func (m *mark) stored(last uint64) error {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last = last
	return m.write()
}

// deleting notes, before lo..hi are deleted from first..last, what will be left.
// It is synced: the deletion may outlive a power cut, and the mark may not then
// claim what is gone.
func (m *mark) deleting(lo, hi, first, last uint64) error {
	if m == nil || hi < last {
		return nil // the head goes, the last entry stays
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

// set notes a value of the stable store. Raft writes the term of a vote and then
// its candidate, who is unknown in between.
func (m *mark) set(k, v []byte) error {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case bytes.Equal(k, keyCurrentTerm):
		m.term = binary.BigEndian.Uint64(v)
	case bytes.Equal(k, keyLastVoteTerm):
		m.voted, m.cand = binary.BigEndian.Uint64(v), 0
	case bytes.Equal(k, keyLastVoteCand):
		m.cand = crc32.Checksum(v, crcTable)
	default:
		return nil
	}
	return m.write()
}

// forgetTerm takes back the claim of a term that is about to be taken back.
func (m *mark) forgetTerm() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.term = 0
	if err := m.write(); err != nil {
		return err
	}
	return m.f.Sync()
}

// reached says how far the store has come.
func (s *sealedStore) reached() (r reach, err error) {
	if r.last, err = s.LastIndex(); err != nil {
		return r, err
	}
	if r.term, err = s.uint64OrZero(keyCurrentTerm); err != nil {
		return r, err
	}
	if r.voted, err = s.uint64OrZero(keyLastVoteTerm); err != nil {
		return r, err
	}
	cand, err := s.Get(keyLastVoteCand)
	if err == nil {
		r.cand = crc32.Checksum(cand, crcTable)
	} else if benign(err) {
		err = nil
	}
	return r, err
}

// check says in what the store has less than the mark claims. more = it has more: the
// process ended between a write and its mark, so that write need not be durable.
func (m *mark) check(s *sealedStore) (more bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now, err := s.reached()
	switch {
	case err != nil:
		return false, err
	case now.last < m.last:
		return false, fmt.Errorf("its log ends at entry %d, but entry %d was written", now.last, m.last)
	case now.term < m.term:
		return false, fmt.Errorf("its term is %d, but %d was written", now.term, m.term)
	case now.voted < m.voted:
		return false, fmt.Errorf("its last vote is of term %d, but one of term %d was written", now.voted, m.voted)
	case now.voted == m.voted && m.cand != 0 && now.cand != m.cand: // 0: the mark does not know whom
		return false, errors.New("it has forgotten whom this node voted for")
	}
	return now != m.reach, nil
}

// knows says whether the candidate of this term's vote was written after the term.
func (m *mark) knows(voted uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.voted == voted && m.cand != 0
}

// catchUp notes all that the store holds.
func (m *mark) catchUp(s *sealedStore) error {
	now, err := s.reached()
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reach = now
	return m.write()
}

func (m *mark) close() error { return m.f.Close() }

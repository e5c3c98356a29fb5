package storage

import (
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"
)

const (
	// entryOverhead approximates what a log store adds to an entry's data, in bytes.
	entryOverhead = 64
	// maxReplayCache bounds the entries kept in memory between the two passes at startup, in bytes.
	maxReplayCache = 256 << 20
)

func entrySize(l *raft.Log) uint64 { return uint64(len(l.Data)) + entryOverhead }

// meteredLog sits directly on the log store and records the size of each entry that passes.
//
// It also halves the reads at startup. NewRaft scans every entry after the snapshot for
// configuration changes, and raft asks for each again to apply it. The second read is served from
// memory, which releases the entry.
type meteredLog struct {
	raft.LogStore
	starting func() bool   // NewRaft is running
	grown    chan struct{} // signalled each time step more bytes were appended
	step     uint64

	mu       sync.Mutex
	first    uint64              // index of sizes[0]
	sizes    []uint32            // one for each entry in the store; 0 = neither written nor read by this process
	appended uint64              // bytes since the last signal
	changes  uint64              // appends and deletions so far
	replay   map[uint64]raft.Log // by index: the entries that NewRaft has read and raft has not read again
	cached   uint64              // bytes ever put into replay
}

func newMeteredLog(store raft.LogStore, first, last, step uint64, starting func() bool) *meteredLog {
	m := &meteredLog{
		LogStore: store, starting: starting, grown: make(chan struct{}, 1), step: step,
		first: first, replay: map[uint64]raft.Log{},
	}
	if last > 0 {
		m.sizes = make([]uint32, last-first+1)
	}
	return m
}

// GetLog implements raft.LogStore.
func (m *meteredLog) GetLog(index uint64, out *raft.Log) error {
	starting := m.starting()
	m.mu.Lock()
	entry, hit := m.replay[index]
	if hit && !starting { // the second read
		delete(m.replay, index)
	}
	m.mu.Unlock()
	if hit {
		*out = entry
		return nil
	}

	if err := m.LogStore.GetLog(index, out); err != nil {
		return err
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	size := entrySize(out)
	if at := index - m.first; index >= m.first && at < uint64(len(m.sizes)) {
		m.sizes[at] = uint32(size)
	}

	// Once the log has changed, what was just read may already be stale.
	unchanged := m.changes == 0
	fits := m.cached+size <= maxReplayCache
	if starting && unchanged && fits {
		m.replay[index] = *out
		m.cached += size
	}
	return nil
}

// StoreLog implements raft.LogStore.
func (m *meteredLog) StoreLog(log *raft.Log) error { return m.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore.
func (m *meteredLog) StoreLogs(logs []*raft.Log) error {
	if err := m.LogStore.StoreLogs(logs); err != nil {
		return err
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.changes++
	continuesLog := logs[0].Index == m.first+uint64(len(m.sizes))
	if !continuesLog { // the log was empty, and begins with this batch
		m.first = logs[0].Index
		m.sizes = nil
	}
	for _, l := range logs {
		delete(m.replay, l.Index)
		m.sizes = append(m.sizes, uint32(entrySize(l)))
		m.appended += entrySize(l)
	}

	if m.appended >= m.step {
		m.appended = 0
		select {
		case m.grown <- struct{}{}:
		default:
		}
	}
	return nil
}

// DeleteRange implements raft.LogStore. The range is a prefix or a suffix of the log.
func (m *meteredLog) DeleteRange(lo, hi uint64) error {
	m.mu.Lock()
	m.changes++
	for index := range m.replay {
		if lo <= index && index <= hi {
			delete(m.replay, index)
		}
	}

	from, to := m.clip(lo, hi)
	isPrefix := from == 0
	if isPrefix {
		m.first += to
		m.sizes = m.sizes[to:]
	} else {
		m.sizes = m.sizes[:from]
	}
	m.mu.Unlock()

	return m.LogStore.DeleteRange(lo, hi)
}

// clip returns the part of sizes that describes the entries lo..hi. The caller holds mu.
func (m *meteredLog) clip(lo, hi uint64) (from, to uint64) {
	end := m.first + uint64(len(m.sizes))
	from = min(max(lo, m.first), end)
	to = min(max(hi+1, from), end)
	return from - m.first, to - m.first
}

// bytes returns the total of the known sizes of the entries lo..hi.
func (m *meteredLog) bytes(lo, hi uint64) (sum uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	from, to := m.clip(lo, hi)
	for _, size := range m.sizes[from:to] {
		sum += uint64(size)
	}
	return sum
}

// last returns the index of the last entry without a storage call; 0 = the log is empty.
func (m *meteredLog) last() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.sizes) == 0 {
		return 0
	}
	return m.first + uint64(len(m.sizes)) - 1
}

// LogBytes returns the total size of those entries in lo..hi that this process has written or read.
func (s *Store) LogBytes(lo, hi uint64) uint64 { return s.metered.bytes(lo, hi) }

// LastIndex returns the index of the last entry without a storage call, or 0 if the log is empty.
func (s *Store) LastIndex() uint64 { return s.metered.last() }

// LogGrown is signalled each time a fraction of Retention.SnapshotBytes has been appended.
func (s *Store) LogGrown() <-chan struct{} { return s.metered.grown }

// LogFileBytes returns the size of the files that hold the log.
func (s *Store) LogFileBytes() (sum uint64) {
	paths := []string{filepath.Join(s.dir, boltName)}
	segments, _ := os.ReadDir(filepath.Join(s.dir, walName)) // missing if the log is in bbolt
	for _, e := range segments {
		paths = append(paths, filepath.Join(s.dir, walName, e.Name()))
	}

	for _, path := range paths {
		if info, err := os.Stat(path); err == nil {
			sum += uint64(info.Size())
		}
	}
	return sum
}

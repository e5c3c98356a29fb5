package storage

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// snapshotNamePattern matches raft's names for finished and unfinished snapshots: term, index and Unix time
// in milliseconds. It does not match a date.
var snapshotNamePattern = regexp.MustCompile(`^\d+-\d+-\d{5,}(\.tmp)?$`)

// checkSnapshots looks for snapshots with unreadable metadata, which raft would silently ignore. Ignoring
// one is safe only if the log, which holds first..last, continues from an intact snapshot and reaches at
// least as far as the corrupt one.
//
// An unreadable snapshot older than all retained ones was being deleted when the process ended, and is
// removed.
func checkSnapshots(dir string, first, last uint64, log *slog.Logger) error {
	base := filepath.Join(dir, SnapshotsDir)
	entries, err := os.ReadDir(base)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return CompareSnapshots(b.Name(), a.Name()) })
	intact, newest := 0, uint64(0)
	var skipped error
	for _, e := range entries { // the newest first
		path := filepath.Join(base, e.Name())
		if !e.IsDir() || !snapshotNamePattern.MatchString(e.Name()) {
			continue
		}
		err := checkSnapshot(path)
		index := parseSnapshotName(e.Name())[1]
		switch {
		case err == nil:
			intact, newest = intact+1, max(newest, index)
		case intact < RetainedSnapshots:
			if last < index || isIOError(err) {
				return err
			}
			log.Warn("skipping a corrupt snapshot", "err", err)
			skipped = cmp.Or(skipped, err)
		default:
			log.Info("removing a partly deleted snapshot", "path", path)
			if err := os.RemoveAll(path); err != nil {
				return err
			}
		}
	}
	if first <= newest+1 {
		return nil
	}
	return skipped
}

// parseSnapshotName returns the term, index and time in a snapshot's name.
func parseSnapshotName(id string) (n [3]uint64) {
	_, _ = fmt.Sscanf(id, "%d-%d-%d", &n[0], &n[1], &n[2])
	return n
}

// CompareSnapshots orders snapshot names by term, index and time.
func CompareSnapshots(a, b string) int {
	x, y := parseSnapshotName(a), parseSnapshotName(b)
	return slices.Compare(x[:], y[:])
}

func checkSnapshot(dir string) error {
	path := filepath.Join(dir, "meta.json")
	raw, err := os.ReadFile(path)
	if err != nil {
		return openError(path, err)
	}
	var meta raft.SnapshotMeta
	if err := json.Unmarshal(raw, &meta); err != nil {
		return openError(path, err)
	}
	if meta.Index == 0 || meta.ID != filepath.Base(dir) || len(meta.Configuration.Servers) == 0 {
		return openError(path, errors.New("invalid index, ID or configuration"))
	}
	return nil
}

// dropReplacedLog deletes a log that conflicts with the newest snapshot. That snapshot came from the
// leader, and the process ended before raft deleted the log that it replaces.
func (s *Store) dropReplacedLog(snaps raft.SnapshotStore) error {
	have, err := snaps.List()
	if err != nil || len(have) == 0 {
		return err
	}
	var l raft.Log
	if err := s.checksummed.GetLog(have[0].Index, &l); err != nil || l.Term == have[0].Term {
		return nil // raft reports an unreadable entry if it needs it
	}
	last, err := s.checksummed.LastIndex()
	if err == nil && last > l.Index {
		err = s.checksummed.DeleteRange(l.Index+1, last) // suffix first, as in truncatedLog.DeleteRange
	}
	if err != nil {
		return err
	}
	return s.checksummed.clear()
}

var errCandidate = errors.New("this node is a candidate and must keep its configuration")

// failStopSnapshots is a raft.SnapshotStore whose faults are final.
type failStopSnapshots struct {
	guard       *failStop
	store       raft.SnapshotStore
	isCandidate func() bool // see Options.IsCandidate
	// skipped holds the IDs of snapshots that were unreadable at startup, when an older one and the log
	// were used instead.
	skipped *sync.Map
}

// Create implements raft.SnapshotStore. InstallSnapshot does not end a candidacy of the same term, and raft
// calls Create from its main loop before it adopts the snapshot's configuration.
func (p *failStopSnapshots) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration,
	confIndex uint64, trans raft.Transport) (sink raft.SnapshotSink, err error) {
	if p.isCandidate != nil && p.isCandidate() {
		return nil, errCandidate
	}
	err = p.guard.run(OpCreateSnapshot, p.guard.timeout, func() (err error) {
		sink, err = p.store.Create(version, index, term, conf, confIndex, trans)
		return err
	})
	if err != nil {
		return nil, err
	}
	return &failStopSink{guard: p.guard, sink: sink}, nil
}

// List omits skipped snapshots, because raft would send the newest one to a follower that needs it.
func (p *failStopSnapshots) List() (l []*raft.SnapshotMeta, err error) {
	err = p.guard.run(OpListSnapshots, p.guard.timeout, func() (err error) { l, err = p.store.List(); return err })
	return slices.DeleteFunc(l, func(m *raft.SnapshotMeta) bool {
		_, skipped := p.skipped.Load(m.ID)
		return skipped
	}), err
}

func (p *failStopSnapshots) Open(id string) (meta *raft.SnapshotMeta, rc io.ReadCloser, err error) {
	open := func() (err error) { meta, rc, err = p.store.Open(id); return err }
	if p.guard.starting.Load() {
		if err = open(); err != nil {
			p.skipped.Store(id, nil)
		}
	} else {
		var reaped error
		err = p.guard.run(OpOpenSnapshot, snapshotTimeoutFactor*p.guard.timeout, func() error {
			err := open()
			if err != nil && p.superseded(id) {
				reaped, err = err, nil
			}
			return err
		})
		err = cmp.Or(err, reaped)
	}
	if err != nil {
		return nil, nil, err
	}
	return meta, openSnapshot{rc, meta}, nil
}

// openSnapshot carries a snapshot's metadata to FSM.Restore, which raft only gives the data.
type openSnapshot struct {
	io.ReadCloser
	meta *raft.SnapshotMeta
}

// SnapshotMeta returns the metadata of the snapshot that raft passed to FSM.Restore.
func SnapshotMeta(rc io.ReadCloser) (*raft.SnapshotMeta, error) {
	if w, ok := rc.(raft.ReadCloserWrapper); ok {
		rc = w.WrappedReadCloser()
	}
	s, ok := rc.(openSnapshot)
	if !ok {
		return nil, fmt.Errorf("restore snapshot: %T has no metadata", rc)
	}
	return s.meta, nil
}

// superseded reports whether enough newer snapshots exist for the store to have deleted this one. Raft lists
// the snapshots and opens the newest without a lock, so that is not a storage fault.
func (p *failStopSnapshots) superseded(id string) bool {
	kept, err := p.store.List()
	return err == nil && len(kept) == RetainedSnapshots && CompareSnapshots(id, kept[RetainedSnapshots-1].ID) < 0
}

// failStopSink is a raft.SnapshotSink whose faults are final.
type failStopSink struct {
	guard *failStop
	sink  raft.SnapshotSink
}

func (k *failStopSink) ID() string { return k.sink.ID() }

func (k *failStopSink) Write(b []byte) (n int, err error) {
	err = k.guard.run(OpWriteSnapshot, k.guard.timeout, func() (err error) { n, err = k.sink.Write(b); return err })
	return n, err
}

func (k *failStopSink) Close() error {
	return k.guard.run(OpFinishSnapshot, snapshotTimeoutFactor*k.guard.timeout, k.sink.Close)
}

func (k *failStopSink) Cancel() error {
	return k.guard.run(OpDiscardSnapshot, snapshotTimeoutFactor*k.guard.timeout, k.sink.Cancel)
}

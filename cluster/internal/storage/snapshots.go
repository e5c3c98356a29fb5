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
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// checkSnapshots looks for snapshots whose metadata cannot be read: raft silently acts as if they did
// not exist. That may be where another is whole and the log, which has the entries from first to last, goes on from
// there, farther than the damaged one. A snapshot that is older than all that are kept was being removed when
// the process ended, and is removed.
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
	whole, newest := 0, uint64(0)
	var passed error
	for _, e := range entries { // the newest first
		path := filepath.Join(base, e.Name())
		if !e.IsDir() || !snapshotRule.MatchString(e.Name()) {
			continue
		}
		err := checkSnapshot(path)
		index := snapshotName(e.Name())[1]
		switch {
		case err == nil:
			whole, newest = whole+1, max(newest, index)
		case whole < RetainedSnapshots:
			if last < index || refusedBySystem(err) {
				return err
			}
			log.Warn("passing over a damaged snapshot", "err", err)
			passed = cmp.Or(passed, err)
		default:
			log.Info("removing the rest of an old snapshot", "path", path)
			if err := os.RemoveAll(path); err != nil {
				return err
			}
		}
	}
	if first <= newest+1 {
		return nil
	}
	return passed
}

// snapshotName is what a snapshot's name says of it: term, index and time.
func snapshotName(id string) (n [3]uint64) {
	_, _ = fmt.Sscanf(id, "%d-%d-%d", &n[0], &n[1], &n[2])
	return n
}

// CompareSnapshots orders snapshots by their names.
func CompareSnapshots(a, b string) int {
	x, y := snapshotName(a), snapshotName(b)
	return slices.Compare(x[:], y[:])
}

func checkSnapshot(dir string) error {
	path := filepath.Join(dir, "meta.json")
	raw, err := os.ReadFile(path)
	if err != nil {
		return damaged(path, err)
	}
	var meta raft.SnapshotMeta
	if err := json.Unmarshal(raw, &meta); err != nil {
		return damaged(path, err)
	}
	if meta.Index == 0 || meta.ID != filepath.Base(dir) || len(meta.Configuration.Servers) == 0 {
		return damaged(path, errors.New("its content makes no sense"))
	}
	return nil
}

// dropReplaced deletes a log that contradicts the newest snapshot: the leader had sent that one, and the
// process ended before raft had deleted what it replaces.
func (s *Store) dropReplaced(snaps raft.SnapshotStore) error {
	have, err := snaps.List()
	if err != nil || len(have) == 0 {
		return err
	}
	var l raft.Log
	if err := s.sealed.GetLog(have[0].Index, &l); err != nil || l.Term == have[0].Term {
		return nil // raft reads the entries that it needs, and says then what is wrong with them
	}
	last, err := s.sealed.LastIndex()
	if err == nil && last > l.Index {
		err = s.sealed.DeleteRange(l.Index+1, last) // first, as in replacedLog.DeleteRange
	}
	if err != nil {
		return err
	}
	return s.sealed.clear()
}

var errCandidate = errors.New("this node is a candidate and must keep its configuration")

// guardedSnaps is a raft.SnapshotStore under guard.
type guardedSnaps struct {
	g           *guard
	s           raft.SnapshotStore
	isCandidate func() bool // nil = raft does not run
	// passed has the IDs of those that could not be read at the start, when an older one and the log were enough.
	passed *sync.Map
}

// Create implements raft.SnapshotStore. InstallSnapshot does not end a candidacy of the same term, and raft
// calls Create from its main loop before it adopts the snapshot's configuration.
func (p *guardedSnaps) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64, trans raft.Transport) (sink raft.SnapshotSink, err error) {
	if p.isCandidate != nil && p.isCandidate() {
		return nil, errCandidate
	}
	err = p.g.do(OpCreateSnapshot, p.g.timeout, func() (err error) {
		sink, err = p.s.Create(version, index, term, conf, confIndex, trans)
		return err
	})
	if err != nil {
		return nil, err
	}
	return &guardedSink{g: p.g, s: sink}, nil
}

// List leaves out what was passed over: raft would send the newest to a node that needs one.
func (p *guardedSnaps) List() (l []*raft.SnapshotMeta, err error) {
	err = p.g.do(OpListSnapshots, p.g.timeout, func() (err error) { l, err = p.s.List(); return err })
	return slices.DeleteFunc(l, func(m *raft.SnapshotMeta) bool { _, passed := p.passed.Load(m.ID); return passed }), err
}

func (p *guardedSnaps) Open(id string) (meta *raft.SnapshotMeta, rc io.ReadCloser, err error) {
	open := func() (err error) { meta, rc, err = p.s.Open(id); return err }
	if p.g.starting.Load() {
		if err = open(); err != nil {
			p.passed.Store(id, nil)
		}
	} else {
		var reaped error
		err = p.g.do(OpOpenSnapshot, slowStore*p.g.timeout, func() error {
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
func (p *guardedSnaps) superseded(id string) bool {
	kept, err := p.s.List()
	return err == nil && len(kept) == RetainedSnapshots && CompareSnapshots(id, kept[RetainedSnapshots-1].ID) < 0
}

// guardedSink guards the writes of one snapshot.
type guardedSink struct {
	g *guard
	s raft.SnapshotSink
}

func (k *guardedSink) ID() string { return k.s.ID() }

func (k *guardedSink) Write(b []byte) (n int, err error) {
	err = k.g.do(OpWriteSnapshot, k.g.timeout, func() (err error) { n, err = k.s.Write(b); return err })
	return n, err
}

func (k *guardedSink) Close() error {
	return k.g.do(OpFinishSnapshot, slowStore*k.g.timeout, k.s.Close)
}

func (k *guardedSink) Cancel() error {
	return k.g.do(OpDiscardSnapshot, slowStore*k.g.timeout, k.s.Cancel)
}

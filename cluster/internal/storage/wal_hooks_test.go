package storage

import (
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// hookedSegmentSize is the segment size of a hookedLog. An entry of this size causes a rotation.
const hookedSegmentSize = 2 * walReadSize

// hookedLog is a raft-wal whose calls to its files and its segment list can be observed and paused.
type hookedLog struct {
	*wal.WAL
	t    *testing.T
	dir  string
	hook atomic.Pointer[func(method string)] // runs before each call
}

// openHookedLog opens the segments in dir until the test ends. raft-wal is given a directory that does not exist,
// so it cannot reach them except through the hooks.
func openHookedLog(t *testing.T, dir string) *hookedLog {
	t.Helper()
	w := &hookedLog{t: t, dir: dir}
	fail := func(err error) { t.Error(err) }
	files := walFS{FS: walfs.New(), fail: fail, opened: new(atomic.Bool), tail: new(*segmentFile), segments: new(fileSet)}
	missing := filepath.Join(dir, "missing")

	var err error
	w.WAL, err = wal.Open(missing, wal.WithSegmentSize(hookedSegmentSize),
		wal.WithLogger(failingLogger{hclog.NewNullLogger(), t}),
		wal.WithMetaStore(hookedMeta{&walMeta{fail: fail}, w}),
		wal.WithSegmentFiler(segment.NewFiler(missing, hookedFS{files, w})))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.Close() })
	files.opened.Store(true)
	return w
}

// failingLogger fails the test if raft-wal logs an error.
type failingLogger struct {
	hclog.Logger
	t *testing.T
}

func (l failingLogger) Error(msg string, args ...any) { l.t.Errorf("raft-wal logged %q %v", msg, args) }

// store appends an entry with size bytes of data and a valid checksum.
func (w *hookedLog) store(index uint64, size int) {
	checksummed := checksumStore{log: w.WAL}
	if err := checksummed.write([]*raft.Log{{Index: index, Data: make([]byte, size)}}); err != nil {
		w.t.Errorf("append entry %d: %v", index, err)
	}
}

func (w *hookedLog) deleteRange(lo, hi uint64) {
	if err := w.DeleteRange(lo, hi); err != nil {
		w.t.Errorf("delete entries %d to %d: %v", lo, hi, err)
	}
}

// before replaces the hook with one that runs f before the nth call of the method from now on.
func (w *hookedLog) before(method string, nth int, f func()) {
	var count atomic.Int64
	w.hook.Store(new(func(called string) {
		if called == method && count.Add(1) == int64(nth) {
			f()
		}
	}))
}

// callsOf replaces the hook, and returns the methods that any goroutine calls while f runs.
func (w *hookedLog) callsOf(f func()) []string {
	var mu sync.Mutex
	var calls []string
	w.hook.Store(new(func(method string) {
		mu.Lock()
		defer mu.Unlock()
		calls = append(calls, method)
	}))
	f()

	mu.Lock()
	defer mu.Unlock()
	return slices.Clone(calls)
}

func (w *hookedLog) runHook(method string) {
	if hook := w.hook.Load(); hook != nil {
		(*hook)(method)
	}
}

// The wrappers below do not embed raft-wal's interfaces, so a method that a new version adds cannot bypass the hook.

type hookedMeta struct {
	meta types.MetaStore
	log  *hookedLog
}

func (m hookedMeta) Load(string) (types.PersistentState, error) {
	m.log.runHook("Load")
	return m.meta.Load(m.log.dir)
}

func (m hookedMeta) CommitState(state types.PersistentState) error {
	m.log.runHook("CommitState")
	return m.meta.CommitState(state)
}

func (m hookedMeta) GetStable(key []byte) ([]byte, error) {
	m.log.runHook("GetStable")
	return m.meta.GetStable(key)
}

func (m hookedMeta) SetStable(key, value []byte) error {
	m.log.runHook("SetStable")
	return m.meta.SetStable(key, value)
}

func (m hookedMeta) Close() error { return m.meta.Close() }

type hookedFS struct {
	files types.VFS
	log   *hookedLog
}

func (f hookedFS) ListDir(string) ([]string, error) {
	f.log.runHook("ListDir")
	return f.files.ListDir(f.log.dir)
}

func (f hookedFS) Create(_, name string, size uint64) (types.WritableFile, error) {
	f.log.runHook("Create")
	file, err := f.files.Create(f.log.dir, name, size)
	return hookedFile{reader: file, writer: file, log: f.log}, err
}

func (f hookedFS) Delete(_, name string) error {
	f.log.runHook("Delete")
	return f.files.Delete(f.log.dir, name)
}

func (f hookedFS) OpenReader(_, name string) (types.ReadableFile, error) {
	f.log.runHook("OpenReader")
	file, err := f.files.OpenReader(f.log.dir, name)
	return hookedFile{reader: file, log: f.log}, err
}

func (f hookedFS) OpenWriter(_, name string) (types.WritableFile, error) {
	f.log.runHook("OpenWriter")
	file, err := f.files.OpenWriter(f.log.dir, name)
	return hookedFile{reader: file, writer: file, log: f.log}, err
}

type hookedFile struct {
	reader types.ReadableFile
	writer types.WritableFile // nil for a sealed segment
	log    *hookedLog
}

func (f hookedFile) ReadAt(b []byte, at int64) (int, error) {
	f.log.runHook("ReadAt")
	return f.reader.ReadAt(b, at)
}

func (f hookedFile) WriteAt(b []byte, at int64) (int, error) {
	f.log.runHook("WriteAt")
	return f.writer.WriteAt(b, at)
}

func (f hookedFile) Sync() error {
	f.log.runHook("Sync")
	return f.writer.Sync()
}

func (f hookedFile) Close() error {
	f.log.runHook("Close")
	return f.reader.Close()
}

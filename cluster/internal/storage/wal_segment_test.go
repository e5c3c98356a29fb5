package storage

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	walfs "github.com/hashicorp/raft-wal/fs"
)

// testSegment is a segment and its expected content.
type testSegment struct {
	*segmentFile
	t    *testing.T
	fs   walFS
	want []byte
}

func newTestSegment(t *testing.T) *testSegment {
	t.Helper()
	s := &testSegment{t: t, fs: walFS{FS: walfs.New(), deferral: &syncDeferral{}, fail: func(error) {}, opened: &atomic.Bool{}, tail: new(*segmentFile), segments: new(fileSet)}}
	if _, err := s.fs.Create(t.TempDir(), "1.wal", SegmentSize); err != nil {
		t.Fatal(err)
	}
	s.segmentFile = *s.fs.tail
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func (s *testSegment) reopen() {
	s.t.Helper()
	_ = s.Close()
	if _, err := s.fs.OpenWriter(filepath.Split(s.Name())); err != nil {
		s.t.Fatal(err)
	}
	s.segmentFile = *s.fs.tail
}

// add appends and syncs a batch as raft-wal does. The batch contains no zero bytes.
func (s *testSegment) add(n int) {
	s.t.Helper()
	batch := bytes.Repeat([]byte{byte(1 + len(s.want)%255)}, n)
	if _, err := s.WriteAt(batch, int64(len(s.want))); err != nil {
		s.t.Fatal(err)
	}
	s.want = append(s.want, batch...)
	if err := s.Sync(); err != nil {
		s.t.Fatal(err)
	}
}

// check verifies that the file holds all batches, followed only by zeros.
func (s *testSegment) check() {
	s.t.Helper()
	got, err := os.ReadFile(s.Name())
	if err != nil || !bytes.HasPrefix(got, s.want) || bytes.Count(got, []byte{0}) != len(got)-len(s.want) {
		s.t.Fatalf("the file does not hold exactly the %d bytes that were written: %v", len(s.want), err)
	}
}

// A segment holds exactly what was written. The batch lengths lie around the block size and the zero fill,
// the file is reopened now and then, and the last batch passes SegmentSize.
func TestSegmentHoldsWhatWasWritten(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		disk            func(*testSegment)
		direct, refused bool
	}{
		"direct":    {func(*testSegment) {}, true, false},
		"no direct": {func(s *testSegment) { _ = s.direct.Close(); s.direct = nil }, false, false},
		"direct writes are refused": {func(s *testSegment) { // by misaligning the buffer
			s.grow(4 * zeroFillAhead)
			s.buf = append([]byte{0}, s.buf...)[1:]
		}, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, rnd := newTestSegment(t), rand.New(rand.NewPCG(1, 2))
			for i := 1; len(s.want) <= SegmentSize; i++ {
				if i%20 == 0 && len(s.want) < SegmentSize/2 {
					s.reopen()
				}
				if s.buf != nil || !c.refused {
					c.disk(s)
				}
				toBlock := blockSize - len(s.want)%blockSize
				s.add([]int{8, 160, toBlock, toBlock + 1, max(toBlock-1, 1), zeroFillAhead, toBlock + zeroFillAhead, 3 * zeroFillAhead}[rnd.IntN(8)])
				if i%37 == 0 {
					s.check()
				}
			}
			s.check()
			if s.supportsDirectIO() && (c.direct != (s.direct != nil) || c.refused != s.directRefused) {
				t.Errorf("opened for direct I/O: %v; direct write refused: %v", s.direct != nil, s.directRefused)
			}
			s.finish()
			if got, err := os.ReadFile(s.Name()); err != nil || !bytes.Equal(got, s.want) {
				t.Errorf("the finished segment has %d bytes, want %d: %v", len(got), len(s.want), err)
			}
		})
	}
}

// A leader may read a batch before or during its fsync, while the page cache may still hold the block's old
// content.
func TestBatchIsReadBeforeItsSync(t *testing.T) {
	t.Parallel()
	s := newTestSegment(t)
	s.add(8)
	s.fs.deferral.requested = true
	for i := range 300 {
		from := len(s.want)
		s.add(8 + i*8)
		var wg sync.WaitGroup
		var synced error
		if i%2 == 0 {
			wg.Go(func() { synced = s.flush(dataSync) })
		}
		got := make([]byte, len(s.want)-from)
		_, err := s.ReadAt(got, int64(from))
		if wg.Wait(); errors.Join(err, synced) != nil || !bytes.Equal(got, s.want[from:]) {
			t.Fatalf("batch %d differs from what was written: %v, %v", i, err, synced)
		}
	}
	s.check()
}

func TestBatchIsWrittenBeforeItIsSynced(t *testing.T) {
	t.Parallel()
	s := newTestSegment(t)
	s.add(8)
	s.fs.deferral.requested = true
	s.add(100)
	failed := errors.New("fsync failed")
	if err := s.flush(func(*os.File) error { s.check(); return failed }); !errors.Is(err, failed) {
		t.Error(err)
	}
}

// A write must not outlive the lock on the data directory.
func TestCloseWaitsForAWrite(t *testing.T) {
	t.Parallel()
	s := newTestSegment(t)
	s.mu.Lock() // simulates a write in flight
	closed := make(chan error, 1)
	go func() { closed <- s.Close() }()
	select {
	case <-closed:
		t.Fatal("Close returned during a write")
	case <-time.After(100 * time.Millisecond):
	}
	s.mu.Unlock()
	if err := <-closed; err != nil {
		t.Error(err)
	}
}

// The remains of a torn batch must not end up directly after a later batch, where they would appear to
// follow it.
func TestTornBatchIsZeroed(t *testing.T) {
	t.Parallel()
	s := newTestSegment(t)
	s.add(100)
	s.add(2 * zeroFillAhead)
	s.want = s.want[:100]
	s.reopen()
	for _, n := range []int{8, blockSize + zeroFillAhead - 108, zeroFillAhead} { // the second ends where the zero fill does
		s.add(n)
		next := make([]byte, blockSize)
		if _, err := s.ReadAt(next, s.end); err != nil || !bytes.Equal(next, make([]byte, blockSize)) {
			t.Errorf("non-zero bytes after offset %d: %v", s.end, err)
		}
	}
	if _, err := s.WriteAt([]byte{1}, 50); err == nil {
		t.Error("an overwrite of existing data was accepted")
	}
}

// The power is cut repeatedly while a batch is written, so that any subset of its sectors reaches the disk.
// All earlier entries survive, and the batch is either intact or absent.
func TestTornBatches(t *testing.T) {
	t.Parallel()
	dir, rnd := t.TempDir(), rand.New(rand.NewPCG(3, 4))
	w := openTestLog(t, dir, false)
	defer func() { _ = w.Close() }()
	var want [][]byte
	for cut := range 60 {
		before := head(t, dir)
		var batch []*raft.Log
		for range 1 + rnd.IntN(3) {
			data := make([]byte, rnd.IntN([]int{100, 3 * blockSize}[rnd.IntN(2)]))
			_, _ = noise(rnd).Read(data)
			batch = append(batch, &raft.Log{Index: uint64(len(want) + len(batch) + 1), Data: data})
		}
		if err := errors.Join(w.StoreLogs(batch), w.Close()); err != nil {
			t.Fatal(err)
		}
		tear(t, dir, before, []int{0, 10, 50}[rnd.IntN(3)], rnd)
		w = openTestLog(t, dir, true)
		if last, _ := w.LastIndex(); last == batch[len(batch)-1].Index {
			for _, l := range batch {
				want = append(want, l.Data)
			}
		} else if last != uint64(len(want)) {
			t.Fatalf("cut %d: the log ends at %d, but ended at %d before a batch of %d entries", cut, last, len(want), len(batch))
		}
		for i, data := range want {
			var l raft.Log
			if err := w.GetLog(uint64(i+1), &l); err != nil || !bytes.Equal(l.Data, data) {
				t.Fatalf("cut %d: entry %d differs: %v", cut, i+1, err)
			}
		}
	}
	if len(want) < 20 || len(want) > 100 {
		t.Errorf("%d entries survived: the cuts tore nearly all batches or nearly none", len(want))
	}
}

// head returns the part of the only segment that TestTornBatches writes to.
func head(t *testing.T, dir string) []byte {
	t.Helper()
	f, err := os.Open(files(t, dir, "wal/*.wal")[0])
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b := make([]byte, 1<<20)
	if _, err := io.ReadFull(f, b); err != nil {
		t.Fatal(err)
	}
	return b
}

// tear reverts the given percentage of the segment's sectors to their previous content.
func tear(t *testing.T, dir string, before []byte, percent int, rnd *rand.Rand) {
	t.Helper()
	const sector = 512
	now := head(t, dir)
	for at := 0; at < len(now); at += sector {
		if rnd.IntN(100) < percent {
			copy(now[at:at+sector], before[at:])
		}
	}
	f, err := os.OpenFile(files(t, dir, "wal/*.wal")[0], os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err = f.Write(now); errors.Join(err, f.Close()) != nil {
		t.Fatal(err)
	}
}

func noise(rnd *rand.Rand) io.Reader { return rand.NewChaCha8([32]byte{byte(rnd.IntN(256))}) }

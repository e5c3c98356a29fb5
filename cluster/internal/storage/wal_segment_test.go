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
	"golang.org/x/sys/unix"
)

// testSegment is a log file, and what it must have.
type testSegment struct {
	*segmentFile
	t    *testing.T
	fs   walFS
	want []byte
}

func newTestSegment(t *testing.T) *testSegment {
	t.Helper()
	s := &testSegment{t: t, fs: walFS{FS: walfs.New(), owed: &owedSync{}, fail: func(error) {}, opened: &atomic.Bool{}, tail: new(*segmentFile)}}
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

// add appends a batch without zeros in it, as the library does.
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

// check demands all batches in the file, and nothing but zeros behind them.
func (s *testSegment) check() {
	s.t.Helper()
	got, err := os.ReadFile(s.Name())
	if err != nil || !bytes.HasPrefix(got, s.want) || bytes.Count(got, []byte{0}) != len(got)-len(s.want) {
		s.t.Fatalf("the file has not the %d bytes that were written, or more: %v", len(s.want), err)
	}
}

// takesDirectWrites says whether the system tells that the file does, from aligned memory only.
func (s *testSegment) takesDirectWrites() bool {
	var st unix.Statx_t
	return unix.Statx(unix.AT_FDCWD, s.Name(), 0, unix.STATX_DIOALIGN, &st) == nil && st.Dio_mem_align > 1 && st.Dio_offset_align <= blockSize
}

// Batches of lengths around those of blocks and of the zeros, in a file that is opened anew now and then,
// up to the last, which goes beyond its size.
func TestSegmentHasWhatWasWritten(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		disk            func(*testSegment)
		direct, refused bool
	}{
		"direct":    {func(*testSegment) {}, true, false},
		"no direct": {func(s *testSegment) { _ = s.direct.Close(); s.direct = nil }, false, false},
		"direct writes are refused": {func(s *testSegment) { // as they are from memory that is not aligned
			s.makeRoom(4 * writtenAhead)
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
				s.add([]int{8, 160, toBlock, toBlock + 1, max(toBlock-1, 1), writtenAhead, toBlock + writtenAhead, 3 * writtenAhead}[rnd.IntN(8)])
				if i%37 == 0 {
					s.check()
				}
			}
			s.check()
			if s.takesDirectWrites() && (c.direct != (s.direct != nil) || c.refused != s.refused) {
				t.Errorf("opened for direct I/O: %v; that was refused: %v", s.direct != nil, s.refused)
			}
			s.complete()
			if got, err := os.ReadFile(s.Name()); err != nil || !bytes.Equal(got, s.want) {
				t.Errorf("the complete file has %d bytes, not %d: %v", len(got), len(s.want), err)
			}
		})
	}
}

// A leader may read a batch whose sync has not begun, or while it goes on; the page cache may have the block as it was before.
func TestBatchIsReadBeforeItsSync(t *testing.T) {
	t.Parallel()
	s := newTestSegment(t)
	s.add(8)
	s.fs.owed.wanted = true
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
			t.Fatalf("batch %d is not read as it was written: %v, %v", i, err, synced)
		}
	}
	s.check()
}

func TestBatchIsWrittenBeforeItIsSynced(t *testing.T) {
	t.Parallel()
	s := newTestSegment(t)
	s.add(8)
	s.fs.owed.wanted = true
	s.add(100)
	failed := errors.New("the sync's own error")
	if err := s.flush(func(*os.File) error { s.check(); return failed }); !errors.Is(err, failed) {
		t.Error(err)
	}
}

// A write must not outlive the lock on the data directory.
func TestCloseWaitsForAWrite(t *testing.T) {
	t.Parallel()
	s := newTestSegment(t)
	s.mu.Lock() // as a write does
	closed := make(chan error, 1)
	go func() { closed <- s.Close() }()
	select {
	case <-closed:
		t.Fatal("closed while it is written to")
	case <-time.After(100 * time.Millisecond):
	}
	s.mu.Unlock()
	if err := <-closed; err != nil {
		t.Error(err)
	}
}

// What is left of a batch that was torn must not come to stand behind a later one, as if it followed.
func TestNothingIsLeftBehindABatch(t *testing.T) {
	t.Parallel()
	s := newTestSegment(t)
	s.add(100)
	s.add(2 * writtenAhead)
	s.want = s.want[:100]
	s.reopen()
	for _, n := range []int{8, blockSize + writtenAhead - 108, writtenAhead} { // the second ends where the zeros do
		s.add(n)
		next := make([]byte, blockSize)
		if _, err := s.ReadAt(next, s.end); err != nil || !bytes.Equal(next, make([]byte, blockSize)) {
			t.Errorf("there is something behind %d bytes: %v", s.end, err)
		}
	}
	if _, err := s.WriteAt([]byte{1}, 50); err == nil {
		t.Error("a write into what is there is taken")
	}
}

// The power goes while a batch is written, again and again: any of its sectors may have got to the disk.
// All before it is there, and the batch is as it was written or not at all.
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
			t.Fatalf("cut %d: the log ends at %d, and ended at %d before a batch of %d", cut, last, len(want), len(batch))
		}
		for i, data := range want {
			var l raft.Log
			if err := w.GetLog(uint64(i+1), &l); err != nil || !bytes.Equal(l.Data, data) {
				t.Fatalf("cut %d: entry %d is another: %v", cut, i+1, err)
			}
		}
	}
	if len(want) < 20 || len(want) > 100 {
		t.Errorf("%d entries are left: the cuts have spared all or none", len(want))
	}
}

// head is as much of the one log file as TestTornBatches writes to.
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

// tear puts so many of a hundred sectors of the log file back as they were before.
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

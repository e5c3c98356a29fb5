package cluster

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
	"unsafe"

	walfs "github.com/hashicorp/raft-wal/fs"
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
	if _, err := s.fs.Create(t.TempDir(), "1.wal", walSegmentSize); err != nil {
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

// Batches of lengths around those of blocks and of the zeros, in a file that is opened anew now and then,
// up to the last, which goes beyond its size.
func TestSegmentHasWhatWasWritten(t *testing.T) {
	t.Parallel()
	for name, disk := range map[string]func(*testSegment){
		"direct":    func(*testSegment) {},
		"no direct": func(s *testSegment) { _ = s.direct.Close(); s.direct = nil },
		"direct writes are refused": func(s *testSegment) { // as they are from memory that is not aligned
			if len(s.buf) > 0 && uintptr(unsafe.Pointer(&s.buf[0]))%blockSize == 0 {
				s.buf = append([]byte{0}, s.buf...)[1:]
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, rnd := newTestSegment(t), rand.New(rand.NewPCG(1, 2))
			for i := 1; len(s.want) <= walSegmentSize; i++ {
				if i%20 == 0 {
					s.reopen()
				}
				disk(s)
				toBlock := blockSize - len(s.want)%blockSize
				s.add([]int{8, 160, toBlock, toBlock + 1, max(toBlock-1, 1), writtenAhead, toBlock + writtenAhead, 3 * writtenAhead}[rnd.IntN(8)])
				if i%37 == 0 {
					s.check()
				}
			}
			s.check()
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
			wg.Go(func() { synced = s.syncData() })
		}
		got := make([]byte, len(s.want)-from)
		_, err := s.ReadAt(got, int64(from))
		if wg.Wait(); errors.Join(err, synced) != nil || !bytes.Equal(got, s.want[from:]) {
			t.Fatalf("batch %d is not read as it was written: %v, %v", i, err, synced)
		}
	}
	s.check()
}

// What is left of a batch that was torn must not come to stand behind a shorter one, as if it followed.
func TestNothingIsLeftBehindABatch(t *testing.T) {
	t.Parallel()
	s := newTestSegment(t)
	s.add(100)
	s.add(3 * blockSize)
	s.want = s.want[:100]
	s.reopen()
	s.add(8)
	s.check()
	if _, err := s.WriteAt([]byte{1}, 50); err == nil || errors.Is(err, io.EOF) {
		t.Errorf("a write into what is there: %v", err)
	}
}

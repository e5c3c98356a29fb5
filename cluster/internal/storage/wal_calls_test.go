package storage

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// These tests check which calls raft-wal makes to walFS and walMeta, and when.

// raft-wal only logs an error during rotation, so each call that rotation makes must report its own.
func TestRotationCalls(t *testing.T) {
	t.Parallel()
	w := openHookedLog(t, t.TempDir())
	got := w.callsOf(func() {
		w.store(1, hookedSegmentSize)
		w.store(2, 0) // waits for the rotation
	})

	// A batch may take several writes.
	got = slices.CompactFunc(got, func(a, b string) bool { return a == "WriteAt" && b == "WriteAt" })
	want := []string{"WriteAt", "Sync", "CommitState", "Create", "WriteAt", "Sync"}
	if !slices.Equal(got, want) {
		t.Errorf("two appends with a rotation between them called %q, want %q", got, want)
	}
}

// Raft compacts the log beside its main loop, which may just have asked to defer the next Sync.
func TestCompactionSyncsNoSegment(t *testing.T) {
	t.Parallel()
	w := openHookedLog(t, t.TempDir())
	for i, size := range []int{0, hookedSegmentSize, 0, 0} {
		w.store(uint64(i+1), size)
	}

	// Delete a part of the sealed segment and then its rest, and the same for the last segment.
	for index := uint64(1); index <= 4; index++ {
		calls := w.callsOf(func() { w.deleteRange(index, index) })
		if slices.Contains(calls, "Sync") || !slices.Contains(calls, "CommitState") {
			t.Errorf("deleting entry %d called %q, want CommitState and no Sync", index, calls)
		}
	}
}

// Each case pauses one write in a call to the disk, and starts another write, which must not reach the disk meanwhile.
func TestWALWritesRunOneAtATime(t *testing.T) {
	t.Parallel()
	writes := map[string]func(*hookedLog){
		"append":        func(w *hookedLog) { w.store(3, 0) },
		"rotation":      func(w *hookedLog) { w.store(3, hookedSegmentSize) },
		"next append":   func(w *hookedLog) { w.store(4, 0) },
		"compaction":    func(w *hookedLog) { w.deleteRange(1, 1) },
		"full deletion": func(w *hookedLog) { w.deleteRange(1, 2) },
		"truncation":    func(w *hookedLog) { w.deleteRange(2, 2) },
	}
	for _, tc := range []struct{ first, pausedIn, second string }{
		{"append", "WriteAt", "compaction"},
		{"append", "Sync", "compaction"},
		{"rotation", "CommitState", "next append"},
		{"rotation", "CommitState", "compaction"},
		{"rotation", "Create", "next append"},
		{"rotation", "Create", "compaction"},
		{"compaction", "CommitState", "append"},
		{"full deletion", "Create", "append"},
		{"truncation", "Sync", "compaction"},
		{"truncation", "Create", "compaction"},
	} {
		t.Run(tc.second+" during "+tc.pausedIn+" of "+tc.first, func(t *testing.T) {
			t.Parallel()
			w := openHookedLog(t, t.TempDir())
			w.store(1, 0)
			w.store(2, 0)
			var writers sync.WaitGroup
			defer writers.Wait()

			paused := make(chan struct{})
			resume := make(chan struct{})
			defer close(resume)
			w.before(tc.pausedIn, 1, func() {
				close(paused)
				<-resume
			})
			writers.Go(func() { writes[tc.first](w) })
			select {
			case <-paused:
			case <-time.After(time.Minute):
				t.Fatalf("%s was never called", tc.pausedIn)
			}

			calls := w.callsOf(func() {
				writers.Go(func() { writes[tc.second](w) })
				// synctest cannot tell that a goroutine waits for a mutex. A slow machine cannot fail this check.
				time.Sleep(50 * time.Millisecond)
			})
			if len(calls) > 0 {
				t.Errorf("the second write called %q before the first had finished", calls)
			}
		})
	}
}

// A full segment is rotated a moment after its last append has returned. A truncation in that moment must wait,
// or the rotation would seal the empty segment that the truncation has created.
func TestTruncationWaitsForRotation(t *testing.T) {
	t.Parallel()
	w := openHookedLog(t, t.TempDir())
	for index := uint64(1); index <= 10; index++ { // the truncation does not always start before the rotation
		w.store(index, 0)
		w.store(index+1, hookedSegmentSize)
		w.deleteRange(index+1, index+1)
	}

	if last, err := w.LastIndex(); err != nil || last != 10 {
		t.Errorf("the log ends at %d, want 10: %v", last, err)
	}
}

// A deletion takes effect with one write of the segment list, so a crash leaves the old log or the new one.
func TestWALDeletionIsAtomic(t *testing.T) {
	t.Parallel()
	w := openHookedLog(t, t.TempDir())
	for index := uint64(1); index <= 6; index++ {
		w.store(index, hookedSegmentSize)
	}
	w.store(7, 0) // waits for the last rotation

	for _, r := range []struct{ lo, hi uint64 }{{1, 3}, {5, 7}} {
		got := w.callsOf(func() { w.deleteRange(r.lo, r.hi) })
		got = slices.DeleteFunc(got, func(call string) bool { return call != "CommitState" && call != "Delete" })
		want := []string{"CommitState", "Delete", "Delete", "Delete"}
		if !slices.Equal(got, want) {
			t.Errorf("deleting entries %d to %d called %q, want %q", r.lo, r.hi, got, want)
		}
	}
}

// A reader keeps its segment open during one change of the segment list, but not during a second one. For a missing
// entry Raft sends a snapshot, whereas any other error is a storage fault.
func TestSegmentDeletedDuringARead(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		index uint64
		read  int // the call of ReadAt that finds the segment deleted
	}{
		"offset in a sealed segment":    {2, 1},
		"frame in a sealed segment":     {2, 2},
		"remainder in a sealed segment": {2, 3},
		"frame in the last segment":     {3, 1},
		"remainder in the last segment": {3, 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			w := openHookedLog(t, dir)
			for i, size := range []int{0, hookedSegmentSize, walReadSize} {
				w.store(uint64(i+1), size)
			}
			// Only a reopened log reads a sealed segment's offsets from the file.
			_ = w.Close()
			w = openHookedLog(t, dir)

			w.before("ReadAt", tc.read, func() {
				w.deleteRange(1, 1)
				w.deleteRange(2, 3)
			})
			checksummed := checksumStore{log: w.WAL}
			err := checksummed.GetLog(tc.index, new(raft.Log))
			if err == nil {
				t.Fatal("the read succeeded: check whether raft-wal can still close a segment during a read")
			}
			if !errors.Is(err, raft.ErrLogNotFound) {
				t.Errorf("got %v, want %v", err, raft.ErrLogNotFound)
			}
		})
	}
}

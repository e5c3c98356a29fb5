package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"time"

	"github.com/hashicorp/raft-wal/types"
)

// reopenTail mends a log whose process ended while it moved to its next file. The
// library closes a full file together with the last batch in it and lists the next file
// a moment later, on another goroutine. Ended in between, it opens a log to which
// nothing can be appended any more; so it does when that last batch was torn.
// The newest file is then written anew, as one that is open.
func reopenTail(meta types.MetaStore, dir string, files types.SegmentFiler) error {
	state, err := meta.Load(dir)
	n := len(state.Segments)
	if err != nil || n == 0 || !state.Segments[n-1].SealTime.IsZero() {
		return err
	}
	old := state.Segments[n-1]
	tail, err := files.RecoverTail(old)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // listed and not yet made: the library sees to that
	}
	if err != nil {
		return err
	}
	defer func() { _ = tail.Close() }()
	if closed, _, err := tail.Sealed(); err != nil || !closed {
		return err
	}
	next, entries := old, []types.LogEntry(nil)
	next.ID, next.CreateTime = state.NextSegmentID, time.Now()
	next.BaseIndex = max(old.BaseIndex, old.MinIndex)
	size := uint64(SegmentSize) // room to go on
	for i := next.BaseIndex; i <= tail.LastIndex(); i++ {
		b, err := tail.GetLog(i)
		if err != nil {
			return fmt.Errorf("entry %d: %w", i, err)
		}
		entries = append(entries, types.LogEntry{Index: i, Data: append([]byte(nil), b.Bs...)})
		size += uint64(len(b.Bs)) + 32 // the frame and its place in the index
		_ = b.Close()
	}
	next.SizeLimit = uint32(min(size, math.MaxInt32))
	if err := files.Delete(next.BaseIndex, next.ID); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err // left by an attempt that was cut short
	}
	w, err := files.Create(next)
	if err != nil {
		return err
	}
	defer func() { _ = w.Close() }()
	if err := w.Append(entries); err != nil {
		return err
	}
	// From here on the new file counts; the library deletes what is not listed.
	state.NextSegmentID++
	state.Segments[n-1] = next
	return meta.CommitState(state)
}

package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"time"

	"github.com/hashicorp/raft-wal/types"
)

// repairTail repairs a log whose process ended during segment rotation. raft-wal seals a full segment
// together with its last batch, and lists the next segment a moment later on another goroutine. After a
// crash in between, or if that last batch was torn, it opens a log that accepts no more appends. repairTail
// copies the newest segment into a new, unsealed one.
func repairTail(meta types.MetaStore, dir string, files types.SegmentFiler) error {
	state, err := meta.Load(dir)
	if err != nil || len(state.Segments) == 0 {
		return err
	}
	newest := len(state.Segments) - 1
	old := state.Segments[newest]
	listedAsSealed := !old.SealTime.IsZero()
	if listedAsSealed {
		return nil
	}

	// The list calls the newest segment open. It needs the repair only if its file says otherwise.
	tail, err := files.RecoverTail(old)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // listed but not created yet, which raft-wal handles
	}
	if err != nil {
		return err
	}
	defer func() { _ = tail.Close() }()
	if sealed, _, err := tail.Sealed(); err != nil || !sealed {
		return err
	}

	next := old
	next.ID = state.NextSegmentID
	next.CreateTime = time.Now()
	next.BaseIndex = max(old.BaseIndex, old.MinIndex) // entries below MinIndex have been compacted
	var entries []types.LogEntry
	size := uint64(SegmentSize) // space for further appends
	for i := next.BaseIndex; i <= tail.LastIndex(); i++ {
		b, err := tail.GetLog(i)
		if err != nil {
			return fmt.Errorf("entry %d: %w", i, err)
		}
		entries = append(entries, types.LogEntry{Index: i, Data: append([]byte(nil), b.Bs...)})
		size += uint64(len(b.Bs)) + 32 // the frame header and its index entry
		_ = b.Close()
	}
	next.SizeLimit = uint32(min(size, math.MaxInt32))

	// An interrupted repair may have left a file of the same name.
	if err := files.Delete(next.BaseIndex, next.ID); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	w, err := files.Create(next)
	if err != nil {
		return err
	}
	defer func() { _ = w.Close() }()
	if err := w.Append(entries); err != nil {
		return err
	}

	// This commit switches to the new segment. raft-wal deletes the old one, which is no longer listed.
	state.NextSegmentID++
	state.Segments[newest] = next
	return meta.CommitState(state)
}

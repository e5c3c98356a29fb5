package replica

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/history"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

const (
	failedStopLimit = time.Second // for raft to stop after a storage failure
	// historyStopLimit is for the history's last writes. The next start derives them from the log if they are lost.
	historyStopLimit = time.Second
)

// Open initializes a zero Replica, and opens or creates its data directory. ctx ends when the node stops.
func (rp *Replica) Open(ctx context.Context, cfg Config) (err error) {
	rp.cfg = cfg
	rp.log = cfg.Logger
	rp.table = cfg.Table
	rp.latch = latch{onFail: rp.onFailure, failing: make(chan struct{}), stopped: make(chan struct{})}
	rp.failed = make(chan error, 1)
	rp.files = &FileWatch{rp: rp, ctx: ctx}

	options := cfg.Storage
	options.OnFail = rp.fail
	options.NeedsFollowers = rp.NeedsFollowers
	options.IsCandidate = rp.IsCandidate
	options.Logger = rp.log
	rp.store, err = storage.Open(options)
	if err != nil {
		return err
	}
	rp.self = rp.store.Identity.Self.ID()
	defer func() {
		if err != nil {
			_ = rp.store.Close()
		}
	}()

	if err := checkNotDiverged(options.Dir); err != nil {
		return err
	}
	rp.hadState, err = rp.store.HasState()
	return err
}

// Connect gives the replica its peer port, which can be set up only once Open has read the server's identity.
func (rp *Replica) Connect(stream *transport.Stream, t *transport.Transport) {
	rp.stream = stream
	rp.transport = t
}

// OpenStateMachine prepares the lock table for raft. applied runs on raft's FSM goroutine after each batch of entries
// and each restored snapshot, and configured with each committed configuration in them. Both must be cheap.
func (rp *Replica) OpenStateMachine(applied func(), configured func(raft.Configuration)) {
	rp.applier = &Applier{
		BatchingFSM:  rp.store.TrackFSM(rp.openHistory(&fsm.Adapter{Table: rp.table, Fatal: rp.fatalEntry})),
		self:         rp.self,
		applied:      applied,
		snapshotAt:   rp.store.SetSnapshotIndex,
		restored:     rp.noteRestored,
		configured:   configured,
		snapshotting: make(chan struct{}, 1),
	}
}

// openHistory returns the state machine for raft, which records outages, and the history if that is enabled.
func (rp *Replica) openHistory(adapter *fsm.Adapter) raft.BatchingFSM {
	dir := filepath.Join(rp.cfg.Storage.Dir, historyDir)
	if !rp.hadState { // a history that is left in the directory may have the log indexes of another cluster
		history.Discard(dir)
	}

	if rp.cfg.HistoryBytes > 0 {
		rp.history = history.Open(history.Config{
			Dir: dir, MaxBytes: int64(rp.cfg.HistoryBytes), Logger: rp.log, ClusterID: func() [16]byte { return rp.ClusterID() },
		}, rp.table)
	}
	return recordingFSM{adapter, rp.history, rp}
}

// StartRaft calls raft.NewRaft on a separate goroutine, because a storage failure ends the calling
// goroutine and a gap in the log makes NewRaft panic.
func (rp *Replica) StartRaft(conf *raft.Config, outbound raft.Transport) (*raft.Raft, error) {
	type outcome struct {
		r   *raft.Raft
		err error
	}

	res := make(chan outcome, 1)
	go func() {
		out := outcome{err: errors.New("storage failed")} // the result if the goroutine ends inside NewRaft
		defer func() {
			if p := recover(); p != nil {
				out = outcome{err: fmt.Errorf("%v", p)}
			}
			res <- out
		}()

		started := rp.store.AttachRaft()
		defer started()
		out.r, out.err = raft.NewRaft(conf, rp.applier, rp.store.Log, rp.store.Stable, rp.store.Snapshots, outbound)
	}()

	select {
	case out := <-res:
		if out.err != nil {
			if cause := rp.Failure(); cause != nil {
				return nil, cause
			}
			return nil, fmt.Errorf("start raft: data directory %s is corrupt or unreadable: %w; %s",
				rp.cfg.Storage.Dir, out.err, storage.Remedy)
		}
		return out.r, nil
	case <-rp.failing:
		return nil, rp.Failure()
	}
}

// Publish makes a started raft instance visible. Other goroutines then take the whole node for started.
func (rp *Replica) Publish(r *raft.Raft) { rp.raft.Store(r) }

// fatalEntry is called on raft's FSM goroutine for a log entry that this version
// cannot apply. The goroutine ends: no later entry may be applied over the gap.
func (rp *Replica) fatalEntry(err error) {
	switch {
	case errors.Is(err, fsm.ErrDiverged):
		// A restart could replay the log that has replaced the applied entries, and so hide that locks were lost.
		rp.Divergence().stopPermanently(err.Error())
	case errors.Is(err, fsm.ErrVersion): // the data is intact, so storage.Remedy does not apply
		rp.fail(err)
	default:
		rp.fail(fmt.Errorf("%w; %s", err, storage.Remedy))
	}
	runtime.Goexit()
}

// onFailure reports the fatal error and disconnects the peers. It does not block.
func (rp *Replica) onFailure(err error) {
	go rp.reportFailure(err)
	if rp.stream != nil {
		// Raft sends heartbeats from other goroutines than the one that failed. Without fencing, a
		// leader with a dead disk would remain leader.
		go rp.stream.Fence()
	}
}

// reportFailure delivers the fatal error, as soon as the process can exit without losing the node's data.
func (rp *Replica) reportFailure(err error) {
	if rp.Raft() != nil {
		rp.files.awaitFiles(err)
	}
	rp.failed <- err
}

// Failed delivers the fatal error, once no files of the data directory are missing.
func (rp *Replica) Failed() <-chan error { return rp.failed }

// StopRaft signals raft, closes its connections so that no RPC delays it, and waits for it. The caller must keep
// draining raft's notifications meanwhile.
func (rp *Replica) StopRaft(ctx context.Context) error {
	r := rp.Raft()
	var raftStopped raft.Future
	if r != nil {
		rp.applier.stopping.Store(true)
		raftStopped = r.Shutdown()
	}
	_ = rp.transport.Close()

	if r != nil {
		raftCtx := ctx
		cancel := context.CancelFunc(func() {})
		if rp.HasFailed() { // raft may be waiting for goroutines that exited in a storage call
			raftCtx, cancel = context.WithTimeout(ctx, failedStopLimit)
		}
		err := sleep.Await(raftCtx, func() { _ = raftStopped.Error() })
		cancel()
		if err != nil && !rp.HasFailed() {
			return fmt.Errorf("raft did not stop: %w", err)
		}
	}
	return nil
}

// Close closes the history and the data directory, which must no longer be in use.
func (rp *Replica) Close(ctx context.Context) error {
	if rp.history != nil { // before the data directory is unlocked
		historyCtx, cancel := context.WithTimeout(ctx, historyStopLimit)
		rp.history.Close(historyCtx)
		cancel()
	}
	return rp.store.Shutdown(ctx)
}

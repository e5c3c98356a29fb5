package peers

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/origin"
	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// A restore waits up to originSpreadTimeout for the peers to learn the new origin, and asks them at originPollInterval.
const (
	originSpreadTimeout = 3 * time.Second
	originPollInterval  = 20 * time.Millisecond
)

// OriginRecord keeps what this node knows of its cluster's origin, in memory and in the data directory.
type OriginRecord struct {
	store *storage.Store
	log   *slog.Logger

	epoch    atomic.Uint64 // the latest that NoteEpoch has seen
	newEpoch chan struct{}
	unsaved  chan struct{}

	mu    sync.Mutex
	known origin.Origin // guarded by mu
	saved origin.Origin // guarded by mu
}

// LoadOriginRecord reads the record from the data directory.
func LoadOriginRecord(store *storage.Store, log *slog.Logger) (*OriginRecord, error) {
	saved, err := store.LoadOrigin()
	if errors.Is(err, fs.ErrPermission) { // the file is intact, and may be the only record
		return nil, err
	}
	if err != nil {
		log.Warn("the cluster's origin is unknown until a peer reports it", "error", err)
	}
	return &OriginRecord{
		store: store, log: log, known: saved, saved: saved,
		newEpoch: make(chan struct{}, 1), unsaved: make(chan struct{}, 1),
	}, nil
}

// Get returns what is known, which may not be saved yet.
func (r *OriginRecord) Get() origin.Origin {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.known
}

// Merge adds to the record. It does not wait for the disk, because probes call it during a failover.
func (r *OriginRecord) Merge(more origin.Origin) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.known = r.known.Merge(more)
	if r.known != r.saved {
		wake(r.unsaved)
	}
}

// NoteEpoch runs after every applied batch and must be cheap.
func (r *OriginRecord) NoteEpoch(epoch uint64) {
	if r.epoch.Swap(epoch) != epoch {
		wake(r.newEpoch)
	}
}

// Run saves each change, and calls askLeader after each Takeover, until ctx ends.
func (r *OriginRecord) Run(ctx context.Context, askLeader func(context.Context)) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.newEpoch:
			askLeader(ctx)
		case <-r.unsaved:
			if err := r.save(); err != nil {
				return // the store has failed the node
			}
		}
	}
}

func (r *OriginRecord) save() error {
	known := r.Get()
	if err := r.store.SaveOrigin(known); err != nil {
		return err
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.saved = known
	return nil
}

func (r *OriginRecord) isSaved() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.known == r.saved
}

// AwaitSpread waits until the record is saved, and every peer that answers has it too, so that it survives the loss of
// this node. It gives up with a warning, because a slow disk or peer must not hold up the caller for long.
func (r *OriginRecord) AwaitSpread(ctx context.Context, askPeers func(context.Context) []origin.Origin) {
	deadline := time.Now().Add(originSpreadTimeout)
	differs := func(o origin.Origin) bool { return o != r.Get() }
	for slices.ContainsFunc(askPeers(ctx), differs) || !r.isSaved() {
		if time.Now().After(deadline) || !sleep.For(ctx, originPollInterval) {
			r.log.Warn("not every node has recorded where the restored locks are from; keep the nodes of that cluster off")
			return
		}
	}
}

// wake signals on a channel of capacity 1, unless a signal is already queued.
func wake(signal chan<- struct{}) {
	select {
	case signal <- struct{}{}:
	default:
	}
}

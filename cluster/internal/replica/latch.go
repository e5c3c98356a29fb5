package replica

import (
	"context"
	"errors"
	"reflect"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// latch holds a replica's first fatal error. Raft's futures may never resolve after that error or a shutdown, so
// they are awaited here.
type latch struct {
	onFail      func(error) // called once; it must not block
	failOnce    sync.Once
	failing     chan struct{}         // closed on the fatal error
	lastFailure atomic.Pointer[error] // set before failing is closed
	stopped     chan struct{}         // closed by ReleaseWaiters
}

// fail stops the node permanently. It does not block.
func (l *latch) fail(err error) {
	l.failOnce.Do(func() {
		l.lastFailure.Store(&err)
		close(l.failing)
		l.onFail(err)
	})
}

// Failing returns a channel that is closed on the fatal error.
func (l *latch) Failing() <-chan struct{} { return l.failing }

// Failure returns the fatal error, nil if there was none.
func (l *latch) Failure() error {
	if p := l.lastFailure.Load(); p != nil {
		return *p
	}
	return nil
}

// HasFailed reports whether there was a fatal error.
func (l *latch) HasFailed() bool { return l.Failure() != nil }

// ReleaseWaiters ends every wait for a future. Call it once, when raft has stopped or the node has given up on it.
func (l *latch) ReleaseWaiters() { close(l.stopped) }

// errStopped means that raft may still own the future.
var errStopped = errors.New("the node has stopped")

// resolve waits for a raft future, or until the node has stopped. Raft never resolves the futures that are
// queued when it shuts down or that a failed goroutine held, and their Error method would block forever.
//
// Error also returns when the future's ShutdownCh is closed. Raft sets that exported field only on futures
// that it awaits itself, and their types are unexported, hence the reflection.
func (l *latch) resolve(f raft.Future) error {
	v := reflect.ValueOf(f)
	if v.Kind() != reflect.Pointer {
		return f.Error() // raft did not queue the request
	}
	v.Elem().FieldByName("ShutdownCh").Set(reflect.ValueOf(l.stopped))

	err := f.Error()
	select {
	case <-l.stopped:
		if errors.Is(err, raft.ErrRaftShutdown) {
			return errStopped // raft's error would imply that it had dealt with the request
		}
	default:
	}
	return err
}

// Wait waits for a raft future until ctx ends or the node fails.
func (l *latch) Wait(ctx context.Context, f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- l.resolve(f) }()
	select {
	case err := <-done:
		return err
	case <-l.failing:
		return l.Failure()
	case <-ctx.Done():
		return ctx.Err()
	}
}

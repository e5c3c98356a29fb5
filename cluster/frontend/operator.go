package frontend

import (
	"context"
	"fmt"

	"github.com/holdfast-lock/holdfast/fsm"
)

// commit has the sequencer run add, which adds an operator's operation to the batch, and waits for that to be resolved.
// An error that wraps fsm.ErrUnknown means that it may have been executed.
func (s *Server) commit(ctx context.Context, add func(notify func(error))) error {
	done := make(chan error, 1)
	started := false
	s.do(func() {
		started = s.q.leading
		if started {
			add(func(err error) { done <- err })
		}
	})
	if !started {
		return ErrNotLeading
	}

	select {
	case err := <-done:
		return err
	case <-s.stop:
	case <-ctx.Done():
	}
	return fmt.Errorf("%w: the node stopped or timed out", fsm.ErrUnknown)
}

// ForgetJob commits the note that removes a job from the members' indexes. key must be valid.
func (s *Server) ForgetJob(ctx context.Context, key string) error {
	return s.commit(ctx, func(notify func(error)) {
		s.q.addJobNote(fsm.ForgetNote(), key, record{notify: notify})
	})
}

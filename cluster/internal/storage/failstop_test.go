package storage

import (
	"errors"
	"testing"
	"time"
)

// A node may be stopped while its disk hangs. Raft would panic on the error with which the call then resumes.
func TestCallThatOutlastsTheStoreDoesNotReturnToRaft(t *testing.T) {
	guard := &failStop{onFail: func(err error) { t.Errorf("reported as a fault: %v", err) }}
	guard.inRaft.Store(true)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		err := guard.run(OpWriteVote, time.Hour, func() error {
			guard.closed.Store(true)
			return errors.New("database not open")
		})
		t.Errorf("the call returned %v", err)
	}()
	<-ended
}

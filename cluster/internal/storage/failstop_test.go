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

// A write that follows a failed fsync can succeed although the earlier data is lost, so none may reach the disk.
func TestNoStoreOperationFollowsAFault(t *testing.T) {
	t.Parallel()
	diskErr := errors.New("input/output error")
	var fault error
	guard := &failStop{onFail: func(err error) { fault = err }}
	_ = guard.run(OpSync, time.Hour, func() error { return diskErr })
	if !errors.Is(fault, diskErr) {
		t.Fatalf("the reported fault is %v", fault)
	}

	err := guard.run(OpAppend, time.Hour, func() error {
		t.Error("an operation ran after the fault")
		return nil
	})
	if !errors.Is(err, errStoreClosed) {
		t.Errorf("the operation after the fault returned %v", err)
	}
}

package replica

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/fsm"
)

func TestClassify(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		err   error
		index uint64
		want  error
	}{
		{raft.ErrNotLeader, 0, fsm.ErrNotExecuted},
		{raft.ErrLeadershipTransferInProgress, 0, fsm.ErrNotExecuted},
		{raft.ErrEnqueueTimeout, 0, fsm.ErrNotExecuted},
		{raft.ErrRaftShutdown, 0, fsm.ErrNotExecuted},
		{raft.ErrRaftShutdown, 7, fsm.ErrUnknown},
		{raft.ErrLeadershipLost, 7, fsm.ErrUnknown},
		{raft.ErrAbortedByRestore, 7, fsm.ErrUnknown},
		{errors.New("disk"), 7, fsm.ErrUnknown},
	} {
		if got := classify(tc.err, tc.index); !errors.Is(got, tc.want) || !errors.Is(got, tc.err) {
			t.Errorf("%v at %d: %v", tc.err, tc.index, got)
		}
	}
}

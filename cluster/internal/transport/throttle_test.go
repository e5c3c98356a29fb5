package transport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestOnlyFollowersOutsideTheQuorumAreThrottled(t *testing.T) {
	for _, c := range []struct {
		name          string
		before, after uint64 // the commit index when entries 9 and 10 are sent, and when they are answered
		want          time.Duration
	}{
		{"needed", 8, 8, 0},
		{"needed for the last entry", 8, 9, 0},
		{"outside the quorum", 8, 10, throttleDelay},
		{"far outside the quorum", 8, 20, throttleDelay},
		{"given all that was committed during its delay", 10, 10, throttleDelay},
		{"catching up", 11, 11, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := (&fakeNode{commit: c.after}).transport(nil, nil)
			begin := time.Now()
			p.throttle(&raft.AppendEntriesRequest{LeaderCommitIndex: c.before, Entries: []*raft.Log{{Index: 9}, {Index: 10}}})
			if took := time.Since(begin); took != c.want {
				t.Errorf("%s: delayed by %v, want %v", c.name, took, c.want)
			}
		})
	}
}

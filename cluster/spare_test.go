package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestOnlySpareFollowersRest(t *testing.T) {
	for _, c := range []struct {
		name          string
		before, after uint64 // the commit index when entries 9 and 10 are sent, and when they are answered
		want          time.Duration
	}{
		{"needed", 8, 8, 0},
		{"needed for the last entry", 8, 9, 0},
		{"overtaken", 8, 10, spareRest},
		{"overtaken by far", 8, 20, spareRest},
		{"given all that was committed while it rested", 10, 10, spareRest},
		{"catching up", 11, 11, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newPeerTransport(nil, time.Second, nil, nodeSide{isCommitted: func(index uint64) bool { return index <= c.after }})
			begin := time.Now()
			p.rest(&raft.AppendEntriesRequest{LeaderCommitIndex: c.before, Entries: []*raft.Log{{Index: 9}, {Index: 10}}})
			if took := time.Since(begin); took != c.want {
				t.Errorf("%s: it rests for %v, want %v", c.name, took, c.want)
			}
		})
	}
}

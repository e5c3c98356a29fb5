package transport

import (
	"sync/atomic"
	"time"
)

// atomicTime is a time that is safe for concurrent use. Its zero value is the zero time.
type atomicTime struct{ at atomic.Pointer[time.Time] }

func (a *atomicTime) setNow() { a.at.Store(new(time.Now())) }

func (a *atomicTime) load() time.Time {
	if at := a.at.Load(); at != nil {
		return *at
	}
	return time.Time{}
}

// LastHeartbeat returns when a heartbeat of the current term last arrived, even if raft has not seen it yet.
// Like the other times here, it is zero if that has not happened.
func (t *Transport) LastHeartbeat() time.Time { return t.lastHeartbeat.load() }

// LastAppend returns when an AppendEntries other than a heartbeat last arrived.
func (t *Transport) LastAppend() time.Time { return t.lastAppend.load() }

// LastPreVote returns when this node last granted a pre-vote.
func (t *Transport) LastPreVote() time.Time { return t.lastPreVote.load() }

// LeaderCommit returns the commit index in the last AppendEntries that arrived, or 0.
func (t *Transport) LeaderCommit() uint64 { return t.leaderCommit.Load() }

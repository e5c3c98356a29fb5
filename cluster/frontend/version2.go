package frontend

import (
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/wire"
)

// welcome returns the reply to a version 2 hello.
func welcome(log Log, owner uint64) *wire.Reply {
	name, id := log.ClusterIdentity()
	return &wire.Reply{Op: wire.OpWelcome, Owner: owner, ClusterID: id, Version: wire.RevisionRuns, Text: []byte(name)}
}

// permits reports whether this cluster can execute op for a client. If not, it refuses the request.
func (q *sequencer) permits(s *session, owner uint64, op *fsm.Op) bool {
	switch {
	case !q.withinLeaseQuota(s, owner, op): // which has refused the request
	case op.Lease > q.cfg.MaxLease && !q.renewsEarlierLease(op):
		q.refuse(s, owner, wire.CodeBadLease, fmt.Sprintf("the lease must be 1s to %s, the server's --max-lease", q.cfg.MaxLease))
	case op.Delay > q.cfg.MaxLease:
		q.refuse(s, owner, wire.CodeBadDelay, fmt.Sprintf("the delay of a release must be at most %s, the server's --max-lease", q.cfg.MaxLease))
	default:
		return true
	}
	return false
}

func millis(ms uint32) time.Duration { return time.Duration(ms) * time.Millisecond }

// remainingMS returns what is left of a grant's lease.
func (q *sequencer) remainingMS(g *fsm.Grant) uint32 {
	return uint32(max(g.Deadline-q.clock.cluster, 0) / time.Millisecond)
}

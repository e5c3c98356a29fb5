package cluster

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/failover"
	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
)

// maxSilentTimeouts is how many election timeouts a ready follower may go without leader contact.
const maxSilentTimeouts = 3

// lagSamples is for how many intervals of the peer monitor a follower may lack a committed entry.
const lagSamples = 4

// readiness decides whether a node is caught up. Lag is measured in time, so it does not depend on the load. A quorum
// has every committed entry, so lag never makes a quorum unready.
type readiness struct {
	n *Node

	upToDate      atomic.Bool        // checkCaughtUp has succeeded, which is final
	caughtUpSince atomic.Int64       // when this node caught up, in nanoseconds since it started; 0 = it is behind
	commits       [lagSamples]uint64 // owned by noteCommit; oldest first
	due           atomic.Uint64      // the commit index of lagSamples intervals ago, which the log must have reached
}

// noteCommit records the highest commit index that this node has heard of, once per interval of the peer monitor.
func (rd *readiness) noteCommit(index uint64) {
	rd.due.Store(rd.commits[0])
	copy(rd.commits[:], rd.commits[1:])
	rd.commits[lagSamples-1] = index
}

// check implements Node.Ready.
func (rd *readiness) check() error {
	if err := rd.n.replica.Failure(); err != nil {
		return err
	}
	if superseded := rd.n.others.ownProblem(); superseded != nil {
		return errors.New(superseded.Text)
	}

	err := rd.checkRole()
	if err != nil && rd.diskHangs() { // err would blame the link, because a hung disk has the same symptoms
		return errors.New(diskHangsText)
	}
	return err
}

const diskHangsText = "a write to the data directory has not returned for seconds: check its disk"

func (rd *readiness) diskHangs() bool {
	took, idle := rd.n.store.LatestFsync()
	writing := idle == 0
	return writing && took > failover.MaxStall
}

// checkRole returns nil for a leader that serves, and for a follower that is in contact with it and caught up.
func (rd *readiness) checkRole() error {
	n := rd.n
	r := n.replica.Raft()
	if r == nil {
		return errors.New("not started")
	}
	switch role := n.role(); role {
	case RoleLeader:
		return nil
	case RoleFollower: // checked below
	case RoleElected:
		return errors.New("elected leader, but its takeover is not committed yet")
	case RoleCandidate:
		if w := n.joiner.waiting.Load(); w != nil {
			return fmt.Errorf("no leader: waiting for %s", *w)
		}
		return errors.New("no leader: election in progress")
	case RoleNonvoter:
		return errors.New("non-voter: catching up with the leader")
	case RoleForming, RoleRemoved:
		if w := n.joiner.waiting.Load(); w != nil {
			return fmt.Errorf("not a member of a cluster yet: waiting for %s", *w)
		}
		return errors.New("not a member of a cluster yet")
	default:
		return errors.New("stopped")
	}

	_, leader := n.replica.Leader()
	lastContact := n.replica.LastContact(r)
	if leader == "" || lastContact.IsZero() {
		return errors.New("no leader is known")
	}
	if ago := time.Since(lastContact); ago > maxSilentTimeouts*n.cfg.ElectionTimeout {
		return fmt.Errorf("no contact with the leader %s for %v", leader, ago.Round(time.Millisecond))
	}

	if err := rd.checkCaughtUp(r); err != nil {
		return err
	}

	// Heartbeats are small and can cross a link that log entries cannot. A leader sends AppendEntries
	// several times per second even when idle, so their absence is checked too.
	lastAppend := n.transport.LastAppend()
	if !lastAppend.IsZero() && time.Since(lastAppend) > max(minAppendStall, 5*n.cfg.PeerTimeout) {
		return fmt.Errorf("heartbeats from the leader %s arrive, but log entries do not: is the link too slow?", leader)
	}

	lastIndex := r.LastIndex()
	due := rd.due.Load()
	if lastIndex < due {
		return fmt.Errorf("lagging: the log ends at entry %d, but entry %d was committed over %v ago: is the disk or the link too slow?",
			lastIndex, due, lagSamples*quorum.Interval)
	}
	return nil
}

// minAppendStall is the minimum time without AppendEntries after which a follower is not ready.
const minAppendStall = 10 * time.Second

// checkCaughtUp returns nil once a restarted node has applied its own log and the entries committed since.
// Until then it could lead only after a delay and commits depend on the other nodes, so none of them
// should be stopped for an upgrade. A node that started without a log was caught up when it was promoted.
func (rd *readiness) checkCaughtUp(r *raft.Raft) error {
	n := rd.n
	if !n.replica.HadState() || rd.upToDate.Load() {
		return nil
	}

	committed := n.transport.LeaderCommit()
	now := int64(time.Since(n.started))
	applied := r.AppliedIndex()
	last := max(r.LastIndex(), committed)
	heardFromLeader := committed != 0
	if !heardFromLeader || applied+InFlight < last {
		rd.caughtUpSince.Store(0)
		return fmt.Errorf("catching up: %d of %d log entries are applied", applied, last)
	}

	// The leader's commit index may be stale, because raft accepted no RPCs while it applied the log. The
	// leader sends it again within two CommitTimeouts.
	rd.caughtUpSince.CompareAndSwap(0, now)
	if now-rd.caughtUpSince.Load() < int64(3*n.cfg.CommitTimeout) {
		return errors.New("catching up: waiting for the leader's current commit index")
	}

	rd.upToDate.Store(true)
	return nil
}

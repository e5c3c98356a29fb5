package recovery

import (
	"cmp"
	"errors"
	"slices"
)

// resume adds the nodes that a committed recovery lacks. It does not start a member that has stopped, which may have
// been reverted since.
func resume(site Hosts, s Situation) error {
	if s.isDown() {
		return Restart(s)
	}

	// The pause comes first, because it may run out while a host is added.
	errPause := s.ApplyChosenPause(s.nodes)
	starting := s.nodes.reached().where(func(n Node) bool { return !s.isStoppedMember(n) })
	if err := addNodes(site, s, starting); err != nil {
		return errors.Join(errPause, err)
	}
	showResult(site, s, starting)
	return cmp.Or(errPause, refuseStoppedMembers(s.nodes.where(s.isStoppedMember)))
}

func (s Situation) isStoppedMember(n Node) bool {
	return s.data(n).hasServed() && !n.runsFrom(s.current) && !s.isOnlyVoter(n)
}

// isDown reports whether the only voter of a committed recovery is stopped, so that no node can join.
func (s Situation) isDown() bool {
	return !s.best.runsFrom(s.current) && !slices.ContainsFunc(s.nodes, Node.HasLeader)
}

func refuseStoppedMembers(stopped Nodes) error {
	if len(stopped) == 0 {
		return nil
	}
	return Refuse(`these members have stopped since they joined: %s. Unless they were reverted, run "cluster.sh start %[1]s"`, stopped)
}

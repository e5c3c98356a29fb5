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
	if err := s.storeDroppedPause(starting); err != nil {
		return err
	}
	if err := addNodes(site, s, starting); err != nil {
		return errors.Join(errPause, err)
	}
	showResult(site, s, starting)
	return cmp.Or(errPause, refuseStoppedMembers(s.nodes.where(s.isStoppedMember)))
}

// storeDroppedPause keeps a new node from granting while the others still have the no-grants-until of an earlier recovery.
func (s Situation) storeDroppedPause(starting Nodes) error {
	addsNode := slices.ContainsFunc(starting, func(n Node) bool { return !n.runsFrom(s.current) })
	left := s.nodes.droppedPause()
	if !addsNode || s.ChoosesPause() || left <= s.nodes.storedPause() {
		return nil
	}
	return s.setPause(s.nodes, left)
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

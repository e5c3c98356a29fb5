package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

const (
	// removalTimeout allows for an election and a leadership transfer.
	removalTimeout = 10 * time.Second
	// confirmationTimeout is short, because the cluster may have no quorum meanwhile.
	confirmationTimeout = time.Second
)

// addNodes adds nodes to a running cluster, one at a time.
func addNodes(site Hosts, s Situation, nodes Nodes) error {
	if err := site.Save(s.current); err != nil {
		return err
	}

	// Stopped nodes come first: while one of them has a vote, the quorum may need all that are running.
	stopped := nodes.where(func(n Node) bool { return !n.isRunning() })
	for _, n := range slices.Concat(stopped, nodes.where(Node.isRunning)) {
		if err := addNode(site, s, n.ID); err != nil {
			return err
		}
	}
	return nil
}

func addNode(site Hosts, s Situation, id string) error {
	if s.nodes.get(id).runsFrom(s.current) {
		return site.Start(id)
	}
	s, err := s.lookAtSameRecovery() // the previous node may have taken minutes
	if err != nil {
		return err
	}

	n := s.nodes.get(id)
	switch {
	case n.Absent:
		err = Refuse("%s: %s; repeat the command", id, n.HostError)
	case s.mayBeStray(n):
		err = stopStray(site, s, n)
	case n.runsFrom(s.current): // it has started since the first look
	case n.isRunning() || n.installed() != s.current:
		err = site.Stop(id)
	}
	if err != nil {
		return err
	}
	return startNodes(site, s, s.current, Nodes{n})
}

// mayBeStray reports whether a node has joined the cluster from another directory than the recovery's, or could at any moment.
func (s Situation) mayBeStray(n Node) bool {
	d := n.data(n.inUse())
	canJoin := !d.hasServed() || d.ClusterID == s.clusterID()
	isInstalled := n.Host.DataDir != ""
	return isInstalled && canJoin && n.inUse() != s.current
}

// stopStray succeeds only if the node is stopped, and a leader has confirmed since that it has no vote.
func stopStray(site Hosts, s Situation, n Node) error {
	members := s.nodes.where(func(m Node) bool { return m.Status != nil && m.Status.ClusterID == s.clusterID() }).ids()
	site.Say("making sure that %s has no vote", n.ID)

	runs, err := site.DisableUnlessRunning(n.ID) // the host may have been booting at the last look
	if err != nil {
		return err
	}
	if !runs {
		return remove(site, n.ID, members)
	}

	// A removal keeps a node out only if it was a member. So the node gets time to join, and a second attempt follows if it
	// joins after all, between the removal and the stop.
	site.AwaitJoin(n.ID)
	const attempts = 2
	var unconfirmed error
	for range attempts {
		if err := remove(site, n.ID, members); err != nil {
			return err
		}
		errStop := site.Stop(n.ID) // it may have stopped the node even if it fails
		unconfirmed = site.Remove(n.ID, members, confirmationTimeout)
		if unconfirmed == nil {
			return errStop
		}
		if err := cmp.Or(undoStop(site, n), errStop); err != nil {
			return err
		}
	}
	return fmt.Errorf("no leader has confirmed that %s has no vote, so it keeps its old settings: %w", n.ID, unconfirmed)
}

func remove(site Hosts, id string, members []string) error {
	if err := site.Remove(id, members, removalTimeout); err != nil {
		return Refuse(`left %s with its old settings, because the cluster may need its vote (%v): see "holdfast member list", `+
			"start or remove the voters that are down, and repeat the command", id, err)
	}
	return nil
}

// undoStop starts a node again, unless an earlier push would make it start from another directory, without its vote.
func undoStop(site Hosts, n Node) error {
	if n.inUse() != n.installed() {
		return Refuse("stopped %s, whose vote the cluster may need: repeat the command now, which says what to do", n.ID)
	}
	return site.StartUnchanged(n.ID)
}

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
func addNodes(site Site, s situation, nodes nodeList) (Settings, error) {
	settings := Settings{Lineage: s.current, NoGrantsUntil: s.resumedPause(s.nodes)}
	if err := site.Save(settings); err != nil {
		return settings, err
	}

	// Stopped nodes come first: while one of them has a vote, the quorum may need all that are running.
	stopped := nodes.where(func(n Node) bool { return !n.isRunning() })
	for _, n := range slices.Concat(stopped, nodes.where(Node.isRunning)) {
		if err := addNode(site, s, settings, n.ID); err != nil {
			return settings, err
		}
	}
	return settings, nil
}

func addNode(site Site, s situation, settings Settings, id string) error {
	if s.nodes.get(id).runsFrom(s.current) {
		return site.Start(id)
	}
	s, err := lookAgain(site, s) // the previous node may have taken minutes
	if err != nil {
		return err
	}

	n := s.nodes.get(id)
	switch {
	case n.Absent:
		err = refuse("%s: %s; repeat the command", id, n.HostError)
	case s.mayBeStray(n):
		warnOfStrayLeader(site, n, settings)
		err = stopStray(site, s, n)
	case n.runsFrom(s.current): // it has started since the first look
	case n.isRunning() || n.installed() != s.current:
		err = site.Stop(id)
	}
	if err != nil {
		return err
	}
	return startNodes(site, s, settings, nodeList{n})
}

// mayBeStray reports whether a node has joined the cluster from another directory than the recovery's, or could at any moment.
func (s situation) mayBeStray(n Node) bool {
	d := n.data(n.inUse())
	canJoin := !d.hasServed() || d.ClusterID == s.clusterID()
	isInstalled := n.Host.DataDir != ""
	return isInstalled && canJoin && n.inUse() != s.current
}

func warnOfStrayLeader(site Site, n Node, settings Settings) {
	leads := n.hasLeader() && n.Status.Leader.Node == n.ID
	if leads && n.PausedUntil.Before(settings.NoGrantsUntil) {
		site.Say(`warning: %s leads without the pause, so it may have granted keys that lost grants still hold: see "holdfast history"`, n.ID)
	}
}

// stopStray succeeds only if the node is stopped, and a leader has confirmed since that it has no vote.
func stopStray(site Site, s situation, n Node) error {
	members := s.nodes.where(func(m Node) bool { return m.Status != nil && m.Status.ClusterID == s.clusterID() }).ids()

	// A node that was no member yet can join between the removal and the stop. The second removal keeps it out for good.
	const attempts = 2
	var unconfirmed error
	for range attempts {
		site.Say("making sure that %s has no vote", n.ID)
		if err := site.Remove(n.ID, members, removalTimeout); err != nil {
			return refuse(`left %s as it is, because the cluster may need its vote (%v): see "holdfast member list", `+
				"start or remove the voters that are down, and repeat the command", n.ID, err)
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

// undoStop starts a node again, if that can bring a vote back.
func undoStop(site Site, n Node) error {
	if !n.isRunning() {
		n = nodeList(site.Look()).get(n.ID)
	}
	neverRan := n.data(n.inUse()).Incarnation == "" // it has no vote, and would join without the pause
	wasPushed := n.inUse() != n.installed()         // it would start from another directory
	if neverRan || wasPushed {
		return nil
	}
	return site.StartUnchanged(n.ID)
}

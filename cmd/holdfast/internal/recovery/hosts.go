package recovery

import (
	"cmp"
	"slices"
	"time"
)

// Hosts is a setup directory and its hosts, on which nodes are stopped and started one by one. Every method is idempotent.
type Hosts interface {
	Operator
	Storage

	// Look examines all nodes.
	Look() []Node
	// Stop stops a node, and keeps it from starting at boot.
	Stop(id string) error
	// DisableUnlessRunning is Stop for a node that the host itself finds stopped. It leaves a running one alone.
	DisableUnlessRunning(id string) (runs bool, err error)
	// AwaitJoin waits until a running node has been added to a cluster, but only for a few seconds.
	AwaitJoin(id string)
	// Save writes cluster.yaml and the files that derive from it.
	Save(Lineage) error
	// Push installs a node's files.
	Push(id string) error
	// Start starts a node, and waits until it is a ready voter. It adds a node that Remove has removed.
	Start(id string) error
	// StartUnchanged undoes Stop, and does not wait.
	StartUnchanged(id string) error
	// Remove asks the leader, through any of these members, to remove a node unless that would cost the quorum.
	// It also succeeds if the leader finds that the node is no member.
	Remove(id string, members []string, timeout time.Duration) error
}

// OnHosts returns the Site of "cluster.sh recover".
func OnHosts(h Hosts) Site { return hostSite{h} }

type hostSite struct{ Hosts }

func (h hostSite) Look() ([]Node, error)        { return h.Hosts.Look(), nil }
func (h hostSite) CheckRestart(Situation) error { return nil }
func (h hostSite) Resume(s Situation) error     { return resume(h.Hosts, s) }

func (h hostSite) StopAll(s Situation) error {
	for _, n := range s.nodes.reached() {
		if err := h.Stop(n.ID); err != nil {
			return err
		}
	}
	return nil
}

func (h hostSite) StartAll(s Situation, l Lineage) error {
	if err := h.Save(l); err != nil {
		return err
	}
	stopped := s.nodes.where(func(n Node) bool { return l == s.current && s.isStoppedMember(n) })
	starting := s.nodes.reached().where(func(n Node) bool { return !stopped.has(n.ID) })
	if err := startNodes(h.Hosts, s, l, starting); err != nil {
		return err
	}

	var errPause error
	if s.ChoosesPause() {
		errPause = s.ApplyChosenPause(h.Hosts.Look())
	}
	showResult(h.Hosts, s, starting)
	return cmp.Or(errPause, refuseStoppedMembers(stopped))
}

// startNodes needs saved settings, and nodes that are stopped or already run from the new directory.
func startNodes(site Hosts, s Situation, l Lineage, nodes Nodes) error {
	// A node that runs in the new cluster keeps its files: this copy of the setup directory may be outdated.
	pushed := nodes.where(func(n Node) bool { return !n.runsFrom(l) })
	for _, n := range pushed {
		if err := site.Push(n.ID); err != nil {
			return err
		}
	}
	now := Nodes(site.Look())
	if err := checkInstalled(now, pushed, l); err != nil {
		return err
	}
	if s.isCommitted() && slices.ContainsFunc(now, Node.HasLeader) {
		warnOfOldGrants(site, s, now, nodes)
	}

	first := nodes.where(func(n Node) bool { return n.ID == s.Founder().ID })
	others := nodes.where(func(n Node) bool { return n.ID != s.Founder().ID })
	for _, n := range slices.Concat(first, others) {
		if err := site.Start(n.ID); err != nil {
			return err
		}
	}
	return nil
}

// checkInstalled is the last check before the start. An installation keeps the edits that were made on its host.
func checkInstalled(now, pushed Nodes, want Lineage) error {
	isUnstarted := now.get(want.survivor()).data(want).IsUnstarted()
	for _, n := range now {
		isPushed := pushed.has(n.ID)
		isOldNode := n.isRunning() && !n.runsFrom(want)
		switch {
		case isOldNode && (isPushed || isUnstarted):
			return Refuse("%s has been started with its old data: suspend whatever starts nodes, and repeat the command", n.ID)
		case !isPushed:
		case n.Host == nil:
			return Refuse("%s: %s; repeat the command", n.ID, n.HostError)
		case n.Host.DataDir != n.dir(want) || !n.Host.JoinOnly:
			return Refuse("an edit of holdfast.yaml overrides data-dir or join-only on %s: "+
				"give them the values in cluster.yaml, and repeat the command", n.ID)
		}
	}
	return nil
}

// warnOfOldGrants reports a pause that proves too short, because a host that was absent knows a longer lease, or has served
// on. That host should join all the same, so that it cannot run the old cluster again.
func warnOfOldGrants(site Hosts, s Situation, now, added Nodes) {
	for _, n := range now.reached().where(func(n Node) bool { return added.has(n.ID) }) {
		left := timeLeft(n.oldGrantsEnd(s.clusterID()), n.Host.Clock)
		if left > now.storedPause() {
			site.Say(`warning: by the old data of %s, a lost grant can outlast the pause: to protect it, run "holdfast pause %v"`, n.ID, left+margin)
		}
	}
}

func showResult(site Hosts, s Situation, voters Nodes) {
	site.Say("recovered: these nodes are ready voters: %s", voters)
	absent := s.nodes.absent()
	for _, n := range absent.where(Node.HasLeader) {
		site.Say("warning: %s runs as a member, but ssh does not reach it: leave it on, repair ssh, and repeat the command", n.ID)
	}
	if missing := absent.where(func(n Node) bool { return !n.HasLeader() }); len(missing) > 0 {
		site.Say(`Still missing: %s. Boot or replace one host at a time, and add it with "cluster.sh recover" before the next.`, missing)
	}
	site.Say("Give the new cluster.yaml to your colleagues and your automation. Then resume the automation and the backups.")
	s.ShowPause(site.Look(), "holdfast")
}

package recovery

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// Site is the operator, the setup directory and the hosts. Every method is idempotent.
type Site interface {
	Say(format string, args ...any)
	// Confirm fails unless the operator agrees.
	Confirm(question string) error

	// Look examines all nodes.
	Look() []Node
	// Rescue saves a backup from each of these nodes that serves one, and returns all that it has ever saved.
	Rescue(ids []string) ([]Backup, error)
	// Stop stops a node, and keeps it from starting at boot.
	Stop(id string) error
	// DisableUnlessRunning is Stop for a node that the host itself finds stopped. It leaves a running one alone.
	DisableUnlessRunning(id string) (runs bool, err error)
	// AwaitJoin waits until a running node has been added to a cluster, but only for a few seconds.
	AwaitJoin(id string)
	// MarkReverted sets Data.Reverted.
	MarkReverted(id, dir string) error
	// Recover creates newDir, unless it exists.
	Recover(id, oldDir, newDir string) error
	// Save writes cluster.yaml and the files that derive from it.
	Save(Settings) error
	// Push installs a node's files.
	Push(id string) error
	// Start starts a node, and waits until it is a ready voter.
	Start(id string) error
	// StartUnchanged undoes Stop, and does not wait.
	StartUnchanged(id string) error
	// Remove asks the leader, through any of these members, to remove a node unless that would cost the quorum.
	// It also succeeds if the leader finds that the node is no member.
	Remove(id string, members []string, timeout time.Duration) error
}

// Run recovers the cluster, or completes an earlier recovery.
func Run(site Site, r Request) error {
	site.Say("looking at the nodes")
	s, verdict := assess(site.Look(), r)
	showNodes(site, s)
	warnOfUnpausedMembers(site, s)
	// Even before a refusal: its remedy may restart a node, which then serves no backup.
	rescued, err := site.Rescue(s.nodes.where(Node.servesBackups).ids())
	if err := errors.Join(err, verdict); err != nil {
		return fmt.Errorf("nothing was stopped: %w", err)
	}
	warnOfOtherRules(site, s)

	if !s.isCommitted() {
		s, err = askAndStop(site, s)
		if err != nil {
			return err
		}
	}
	if s.isCommitted() {
		return resume(site, s)
	}

	if err := markReverted(site, s); err != nil {
		return err
	}
	p, err := agreeOnPlan(site, s, rescued)
	if err != nil {
		return leftStopped(err)
	}
	if err := site.Recover(s.best.ID, s.best.dir(s.current), s.best.dir(p.Lineage)); err != nil {
		return err
	}
	if err := site.Save(p.Settings); err != nil {
		return err
	}
	if err := startNodes(site, s, p.Settings, s.nodes.reached()); err != nil {
		return err
	}
	showResult(site, s.nodes.reached(), s.nodes.absent(), p.Settings)
	return nil
}

func leftStopped(err error) error {
	return fmt.Errorf("stopped and disabled the nodes, but changed no data: %w", err)
}

func showNodes(site Site, s situation) {
	for _, n := range s.nodes {
		site.Say("  %s: %s", n.ID, s.describe(n))
	}
}

func warnOfUnpausedMembers(site Site, s situation) {
	until := s.earlierPause()
	for _, n := range s.nodes.where(func(n Node) bool { return n.hasLeader() && n.PausedUntil.Before(until) }) {
		site.Say(`warning: %s runs without the pause until %s, so as the leader it grants keys that lost grants may hold`, n.ID, formatTime(until))
	}
}

// warnOfOtherRules reports a difference that does not show which side is older, such as in a client's permissions.
func warnOfOtherRules(site Site, s situation) {
	if differing := s.nodes.where(func(n Node) bool { return n.Copy.OtherRules }); len(differing) > 0 {
		site.Say("warning: access.yaml differs from the rules that are installed for %s, and the nodes that this command starts get it: "+
			"check that this is the current copy of the setup directory", differing)
	}
}

// askAndStop returns the situation once the nodes are off, or once someone else has recovered the cluster.
func askAndStop(site Site, s situation) (situation, error) {
	err := s.checkUntil()
	if err == nil && !s.Confirmed {
		s, err = askToStop(site, s)
	}
	if err != nil {
		return s, fmt.Errorf("nothing was stopped: %w", err)
	}
	if s.isCommitted() {
		return s, nil
	}

	for _, n := range s.nodes.reached() {
		if err := site.Stop(n.ID); err != nil {
			return s, err
		}
	}
	s, err = assess(site.Look(), s.Request)
	showNodes(site, s)
	if err != nil {
		return s, leftStopped(err)
	}
	return s, nil
}

func askToStop(site Site, s situation) (situation, error) {
	site.Say("Before the nodes are stopped, make sure that:")
	if absent := s.nodes.absent(); len(absent) > 0 {
		site.Say("  - these hosts are off, and stay off, because old nodes can form a second cluster: %s", absent)
	}
	site.Say("  - scheduled backups are suspended, and so is any automation that starts nodes or changes their settings")
	site.Say("  - no other operator is recovering this cluster")
	if err := site.Confirm("Is all that so?"); err != nil {
		return s, err
	}
	return assess(site.Look(), s.Request)
}

func agreeOnPlan(site Site, s situation, rescued []Backup) (plan, error) {
	p, err := s.plan(rescued)
	if err != nil {
		return p, err
	}
	showPlan(site, s, p)
	if s.Confirmed {
		return p, nil
	}
	if err := site.Confirm("Recover? For another pause, answer no, and add --no-grants-until or --no-pause."); err != nil {
		return p, fmt.Errorf(`%w. To enable and start the nodes with their old data instead, %srun "cluster.sh start %s"`,
			err, s.undoAdvice(), s.nodes.reached().where(func(n Node) bool { return !s.isReverted(n) }))
	}

	now, err := assess(site.Look(), s.Request)
	if err != nil {
		return p, err
	}
	again, err := now.plan(rescued)
	if now.isCommitted() || (err == nil && again.Lineage != p.Lineage) {
		return p, refuse("someone has started nodes since the plan was made: repeat the command")
	}
	return p, err
}

func showPlan(site Site, s situation, p plan) {
	d := s.data(s.best)
	site.Say("Plan:")
	site.Say("  survivor       %s, last written %s", s.best.ID, formatTime(d.LastWrite))
	site.Say("  locks          %d", d.Locks)
	site.Say("  data-dir       %s", s.best.dir(p.Lineage))
	site.Say("  longest lease  %v; choose a longer pause if clients have just begun to use a longer one", p.lease)
	if p.NoGrantsUntil.IsZero() {
		site.Say("  grants resume  at once")
	} else {
		site.Say("  grants resume  %s, in %v by the clock of %s",
			formatTime(p.NoGrantsUntil), p.NoGrantsUntil.Sub(s.best.Host.Clock).Round(time.Second), s.best.ID)
	}

	if p.NoGrantsUntil.Before(p.safeEnd) {
		site.Say("warning: until %s, a key may be granted while a job still holds it under a lost grant", formatTime(p.safeEnd))
	}
	for _, b := range s.Backups {
		if b.ClusterID != d.ClusterID {
			site.Say("warning: %s has cluster ID %s, but the survivor has %s. Unless the backup predates an earlier recovery, "+
				"the survivor may belong to a cluster that was formed empty: %s", b.File, b.ClusterID, d.ClusterID, seeTwoClusters)
		}
	}
	if len(s.Backups) == 0 {
		site.Say("warning: without --backup, the survivor was not compared with your last backup")
	}
}

// markReverted records the operator's word. Reverted data looks intact, so a repeat without --reverted would advise starting it.
func markReverted(site Site, s situation) error {
	for _, n := range s.nodes.where(func(n Node) bool { return s.isReverted(n) && s.data(n).isUsable() }) {
		if err := site.MarkReverted(n.ID, n.dir(s.current)); err != nil {
			return err
		}
	}
	return nil
}

// startNodes needs saved settings, and nodes that are stopped or already run from the new directory.
func startNodes(site Site, s situation, settings Settings, nodes nodeList) error {
	// A node that runs in the new cluster keeps its files: this copy of the setup directory may be outdated.
	pushed := nodes.where(func(n Node) bool { return !n.runsFrom(settings.Lineage) })
	for _, n := range pushed {
		if err := site.Push(n.ID); err != nil {
			return err
		}
	}
	now := nodeList(site.Look())
	if err := checkInstalled(now, pushed, settings); err != nil {
		return err
	}
	if s.isCommitted() {
		warnOfOldGrants(site, s, now.where(func(n Node) bool { return nodes.has(n.ID) }), settings)
	}

	first := nodes.where(func(n Node) bool { return n.ID == s.best.ID })
	others := nodes.where(func(n Node) bool { return n.ID != s.best.ID })
	for _, n := range slices.Concat(first, others) {
		if err := site.Start(n.ID); err != nil {
			return err
		}
	}
	return nil
}

// checkInstalled is the last check before the start. An installation keeps the edits that were made on its host.
func checkInstalled(now, pushed nodeList, want Settings) error {
	isUnstarted := now.get(want.Lineage.survivor()).data(want.Lineage).isUnstarted()
	for _, n := range now {
		isPushed := pushed.has(n.ID)
		isOldNode := n.isRunning() && !n.runsFrom(want.Lineage)
		switch {
		case isOldNode && (isPushed || isUnstarted):
			return refuse("%s has been started with its old data: suspend whatever starts nodes, and repeat the command", n.ID)
		case !isPushed:
		case n.Host == nil:
			return refuse("%s: %s; repeat the command", n.ID, n.HostError)
		case n.Host.DataDir != n.dir(want.Lineage) || !n.Host.JoinOnly || n.Host.NoGrantsUntil.Before(want.NoGrantsUntil):
			return refuse("an edit of holdfast.yaml overrides data-dir, join-only or no-grants-until on %s: "+
				"give them the values in cluster.yaml, and repeat the command", n.ID)
		}
	}
	return nil
}

// warnOfOldGrants reports a pause that proves too short, because a host that was absent knows a longer lease, or has served
// on. That host should join all the same, so that it cannot run the old cluster again.
func warnOfOldGrants(site Site, s situation, added nodeList, settings Settings) {
	for _, n := range added.reached() {
		end := n.oldGrantsEnd(s.clusterID())
		if end.After(later(n.Host.Clock, settings.NoGrantsUntil)) {
			site.Say(`warning: by the old data of %s, a lost grant can outlast the pause: to protect it, set no-grants-until to %s; `+
				`see "Pause grants" in the manual`, n.ID, formatTime(end.Add(margin)))
		}
	}
}

func showResult(site Site, voters, absent nodeList, settings Settings) {
	site.Say("recovered: these nodes are ready voters: %s", voters)
	if !settings.NoGrantsUntil.IsZero() {
		site.Say("Holders can renew their locks now. New grants resume by themselves at %s.", formatTime(settings.NoGrantsUntil))
	}
	for _, n := range absent.where(Node.hasLeader) {
		site.Say("warning: %s runs as a member, but ssh does not reach it: leave it on, repair ssh, and repeat the command", n.ID)
	}
	if missing := absent.where(func(n Node) bool { return !n.hasLeader() }); len(missing) > 0 {
		site.Say(`Still missing: %s. Boot or replace one host at a time, and add it with "cluster.sh recover" before the next.`, missing)
		site.Say("Boot it with its service disabled, or else run that command right away: with an empty disk and its old settings,")
		site.Say("its node joins without the pause, and grants locks if it becomes the leader.")
	}
	site.Say("Give the new cluster.yaml to your colleagues and your automation. Then resume the automation and the backups.")
	if !settings.NoGrantsUntil.IsZero() {
		site.Say("Before grants resume, check on the clients' machines that the jobs which have lost their locks have ended.")
		site.Say(`A job from before the recovery may run on only if "holdfast locks --prefix KEY" lists its key`)
		site.Say("with its token, and repeated listings show that it renews.")
		site.Say(`If you cannot check in time, choose a longer pause: see "Pause grants" in the manual.`)
	}
}

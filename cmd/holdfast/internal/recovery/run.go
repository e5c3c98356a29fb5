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
}

// Run recovers the cluster, or completes an earlier recovery.
func Run(site Site, r Request) error {
	site.Say("looking at the nodes")
	s, verdict := assess(site.Look(), r)
	showNodes(site, s)
	// Even before a refusal: its remedy may restart a node, which then serves no backup.
	rescued, err := site.Rescue(s.nodes.where(func(n Node) bool { return n.Status != nil }).ids())
	if err := errors.Join(err, verdict); err != nil {
		return fmt.Errorf("nothing was stopped: %w", err)
	}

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
	return startNodes(site, s, p.Settings, s.nodes.reached())
}

func leftStopped(err error) error {
	return fmt.Errorf("stopped and disabled the nodes, but changed no data: %w", err)
}

func showNodes(site Site, s situation) {
	for _, n := range s.nodes {
		site.Say("  %s: %s", n.ID, s.describe(n))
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
		return p, err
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

// resume adds the nodes that a committed recovery lacks. It does not start a member that has stopped, which may have
// been reverted since.
func resume(site Site, s situation) error {
	site.Say("the cluster has been recovered from %s already, so it keeps its data and its pause", s.current.survivor())
	reverted := s.nodes.where(func(n Node) bool { return s.isReverted(n) && s.data(n).hasServed() })
	if len(reverted) > 0 {
		return refuse("these reverted nodes are members of the recovered cluster: %s. If they were reverted before that recovery, "+
			"leave --reverted out. Otherwise stop all nodes yourself, and repeat the command", reverted)
	}
	if err := s.checkUntil(); err != nil {
		return err
	}

	var starting, stoppedMembers nodeList
	for _, n := range s.nodes.reached() {
		isStoppedMember := s.data(n).hasServed() && !n.runsFrom(s.current) && !s.isOnlyVoter(n)
		if isStoppedMember {
			stoppedMembers = append(stoppedMembers, n)
			continue
		}
		if !n.runsFrom(s.current) {
			if err := site.Stop(n.ID); err != nil {
				return err
			}
		}
		starting = append(starting, n)
	}

	until := s.resumedPause(site.Look()) // the old nodes' data is readable only now that they are stopped
	if err := startNodes(site, s, Settings{Lineage: s.current, NoGrantsUntil: until}, starting); err != nil {
		return err
	}

	early := s.survivors.where(func(n Node) bool { return n.runsFrom(s.current) && n.Host.NoGrantsUntil.Before(until) })
	if len(early) > 0 {
		return refuse(`these nodes were already running, and grant before %s: %s. Run "cluster.sh push %[2]s" and "cluster.sh restart %[2]s"`,
			formatTime(until), early)
	}
	if len(stoppedMembers) > 0 {
		return refuse(`these members have stopped since they joined: %s. Unless they were reverted, run "cluster.sh start %[1]s"`, stoppedMembers)
	}
	return nil
}

func startNodes(site Site, s situation, settings Settings, nodes nodeList) error {
	if err := site.Save(settings); err != nil {
		return err
	}

	// A node that runs in the new cluster keeps its files: this copy of the setup directory may be outdated.
	pushed := nodes.where(func(n Node) bool { return !n.runsFrom(settings.Lineage) })
	for _, n := range pushed {
		if err := site.Push(n.ID); err != nil {
			return err
		}
	}
	now := site.Look()
	if err := checkInstalled(now, pushed, settings); err != nil {
		return err
	}
	if s.isCommitted() {
		warnOfOldGrants(site, now, settings)
	}

	first := nodes.where(func(n Node) bool { return n.ID == s.best.ID })
	others := nodes.where(func(n Node) bool { return n.ID != s.best.ID })
	for _, n := range slices.Concat(first, others) {
		if err := site.Start(n.ID); err != nil {
			return err
		}
	}
	showResult(site, nodes, s.nodes.absent(), settings)
	return nil
}

// checkInstalled is the last check before the start. An installation keeps the edits that were made on its host.
func checkInstalled(now, pushed nodeList, want Settings) error {
	isUnstarted := now.get(want.Lineage.survivor()).data(want.Lineage).isUnstarted()
	for _, n := range now {
		isPushed := pushed.get(n.ID).ID != ""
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
func warnOfOldGrants(site Site, now nodeList, settings Settings) {
	for _, n := range now.reached() {
		end := n.oldGrantsEnd(settings.Lineage)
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
	if len(absent) > 0 {
		site.Say(`Still missing: %s. Boot or replace one host at a time, and add it with "cluster.sh recover" before the next.`, absent)
	}
	site.Say("Give the new cluster.yaml to your colleagues and your automation. Then resume the automation and the backups.")
}

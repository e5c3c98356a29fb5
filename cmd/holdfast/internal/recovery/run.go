package recovery

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/holdfast-lock/holdfast/internal/escape"
)

// NothingStopped begins the text of a failure that comes before StopAll.
const NothingStopped = "nothing was stopped: "

// Run recovers the cluster, or completes an earlier recovery.
func Run(site Site, r Request) error {
	site.Say("looking at the nodes")
	nodes, err := site.Look()
	if err != nil {
		return err
	}
	s, verdict := assess(site, nodes, r)
	showNodes(site, s)

	// Even before a refusal: its remedy may restart a node, which then serves no backup.
	rescued, err := site.Rescue(s.nodes.where(Node.servesBackups).ids())
	if verdict == nil && s.rebuilds() { // a survivor, in contrast, can be compared only once it has stopped
		verdict = s.checkBackups(rescued)
	}
	// --yes does not answer this question, because it was given before the failure was known.
	mayWaive := errors.Is(err, ErrNotRescued) && verdict == nil && !r.Confirmed
	if mayWaive {
		site.Say("warning: %v", err)
		err = site.Confirm("If that node's files are damaged, its memory is the last copy of the locks. Go on without a backup?")
	}
	if err := errors.Join(err, verdict); err != nil {
		return fmt.Errorf("%s%w", NothingStopped, err)
	}
	warnOfOtherRules(site, s)

	if !s.isCommitted() {
		s, err = askAndStop(site, s)
		if err != nil {
			return err
		}
	}
	if s.isCommitted() {
		return complete(site, s)
	}

	if err := markReverted(site, s); err != nil {
		return err
	}
	p, err := agreeOnPlan(site, s, rescued)
	if err != nil {
		return s.leftStopped(err)
	}
	if err := createDirectory(site, s, p); err != nil {
		return err
	}
	s.shorter = p.shorter
	return site.StartAll(s, p.lineage)
}

func createDirectory(site Site, s Situation, p plan) error {
	n := s.Founder()
	if s.rebuilds() {
		return site.Rebuild(n.ID, s.FromBackup.Archive, n.dir(p.lineage), pauseFlag(p.pause))
	}
	return site.Recover(n.ID, n.dir(s.current), n.dir(p.lineage), pauseFlag(p.pause))
}

// complete goes on with a committed recovery.
func complete(site Site, s Situation) error {
	site.Say("the cluster has been recovered from %s already, so it keeps its data", s.current.survivor())
	reverted := s.nodes.where(func(n Node) bool { return s.isReverted(n) && s.data(n).hasServed() })
	if len(reverted) > 0 {
		return Refuse("these reverted nodes are members of the recovered cluster: %s. If they were reverted before that recovery, "+
			"leave --reverted out. Otherwise %s, and repeat the command", reverted, s.advice().Stop)
	}
	if err := s.checkUntil(); err != nil {
		return err
	}
	return site.Resume(s)
}

// Restart stops all nodes of a committed recovery that has no leader, and starts them again.
func Restart(s Situation) error {
	if err := s.site.StopAll(s); err != nil {
		return err
	}
	now, err := s.lookAtSameRecovery()
	if err != nil {
		return err
	}

	// A pause that is set after the start would come too late for a waiting client. Only a new directory can have it
	// earlier. That loses no grant, because the survivor is the only voter.
	p := plan{lineage: now.current, pause: now.restartPause()}
	if d := now.data(now.best); d.PauseLeft < p.pause {
		s.site.Say("recovering once more, because the cluster must start with a pause of %v", p.pause)
		p.lineage = now.newLineage(d, p.pause)
		if err := createDirectory(s.site, now, p); err != nil {
			return err
		}
	}
	return s.site.StartAll(now, p.lineage)
}

func (s Situation) leftStopped(err error) error {
	return fmt.Errorf("%s: %w", s.advice().Stopped, err)
}

func showNodes(site Site, s Situation) {
	for _, n := range s.nodes {
		site.Say("  %s: %s", n.ID, s.describe(n))
	}
	for _, line := range s.advice().Unexamined {
		site.Say("%s", line)
	}
}

// warnOfOtherRules reports a difference that does not show which side is older, such as in a client's permissions.
func warnOfOtherRules(site Site, s Situation) {
	if differing := s.nodes.where(func(n Node) bool { return n.Copy.OtherRules }); len(differing) > 0 {
		site.Say("warning: access.yaml differs from the rules that are installed for %s, and the nodes that this command starts get it: "+
			"check that this is the current copy of the setup directory", differing)
	}
}

// askAndStop returns the situation once the nodes are off, or once someone else has recovered the cluster.
func askAndStop(site Site, s Situation) (Situation, error) {
	err := cmp.Or(s.checkUntil(), site.CheckRestart(s))
	if err == nil && !s.Confirmed {
		s, err = askToStop(site, s)
	}
	if err != nil {
		return s, fmt.Errorf("%s%w", NothingStopped, err)
	}
	if s.isCommitted() {
		return s, nil
	}

	if err := site.StopAll(s); err != nil {
		return s, err
	}
	s, err = s.lookAgain()
	showNodes(site, s)
	if err != nil {
		return s, s.leftStopped(err)
	}
	return s, nil
}

func askToStop(site Site, s Situation) (Situation, error) {
	site.Say("Before the nodes are stopped, make sure that:")
	for _, precaution := range s.advice().Precautions {
		site.Say("  - %s", precaution)
	}
	site.Say("  - no other operator is recovering this cluster")
	if err := site.Confirm("Is all that so?"); err != nil {
		return s, err
	}
	return s.lookAgain()
}

func agreeOnPlan(site Site, s Situation, rescued []Backup) (plan, error) {
	p, err := s.plan(rescued)
	if err != nil {
		return p, err
	}
	showPlan(site, s, p)
	if s.Confirmed {
		return p, nil
	}
	if err := site.Confirm("Recover? For another pause, answer no, and add --no-grants-until or --no-pause."); err != nil {
		startable := s.nodes.reached().where(func(n Node) bool { return !s.isReverted(n) })
		if len(startable) == 0 { // "cluster.sh start" without names would start the reverted nodes
			return p, err
		}
		return p, fmt.Errorf("%w. To start the nodes with their old data instead, %s", err, s.advice().Start(startable))
	}

	now, err := s.lookAgain()
	if err != nil {
		return p, err
	}
	again, err := now.plan(rescued)
	if now.isCommitted() || (err == nil && again.lineage != p.lineage) {
		return p, Refuse("someone has started nodes since the plan was made: repeat the command")
	}
	return p, err
}

func showPlan(site Site, s Situation, p plan) {
	d := s.source()
	n := s.Founder()
	site.Say("Plan:")
	switch {
	case s.Empty:
		site.Say("  backup         none, so every lock is lost; %s starts the new cluster", n.ID)
	case s.FromBackup != nil:
		site.Say("  backup         %s, taken %s, to be written to %s", s.FromBackup.File, FormatTime(d.LastWrite), n.ID)
	default:
		site.Say("  survivor       %s, last written %s", n.ID, FormatTime(d.LastWrite))
	}
	site.Say("  locks          %d", d.Locks)
	site.Say("  data-dir       %s", n.dir(p.lineage))
	switch {
	case s.Empty:
		site.Say("  longest lease  %v, because the lost grants may have any lease up to --max-lease", p.lease)
	case s.rebuilds():
		site.Say("  longest lease  %v, because the grants after the backup may have any lease up to --max-lease", p.lease)
	default:
		site.Say("  longest lease  %v; choose a longer pause if clients have just begun to use a longer one", p.lease)
	}
	if !s.rebuilds() && p.recordedLease < p.lease && !s.hasDiverged() && p.earlierPause == 0 {
		site.Say("                 That is --max-lease, because a revert can erase the record of a longer lease. If no node's data")
		site.Say("                 was really reverted or damaged, a pause for the recorded longest lease of %v suffices.", p.recordedLease)
	}
	site.Say("  pause          %s", p.describePause(s.Request))

	if p.pause < p.safePause {
		site.Say("warning: for %v after the start, a key may be granted while a job still holds it under a lost grant", p.safePause)
	}
	warnOfGivenUpBackups(site, s, p.givenUp)
	for _, b := range s.Backups {
		if b.ClusterID != d.ClusterID {
			site.Say("warning: %s has cluster ID %s, but the survivor has %s. Unless the backup predates an earlier recovery, "+
				"the survivor may belong to a cluster that was formed empty: %s", b.File, b.ClusterID, d.ClusterID, seeTwoClusters)
		}
	}
	if s.FromBackup != nil && !s.Empty && d.Locks == 0 {
		site.Say("warning: the backup has no locks: make sure that it is not from a cluster that was formed empty after the loss")
	}
	if len(s.Backups) == 0 && s.FromBackup == nil {
		site.Say("warning: without --backup, the survivor was not compared with your last backup")
	}
}

func warnOfGivenUpBackups(site Site, s Situation, backups []Backup) {
	if len(backups) == 0 {
		return
	}
	site.Say("warning: these backups are newer than this plan's data, but are not used, because their nodes count as reverted.")
	site.Say("Keep the files: those nodes have no usable data, so a file may be the last copy of the locks.")
	for _, b := range backups {
		site.Say("  %s, taken from %s at %s", escape.ShellWord(b.File), b.Node, FormatTime(b.Taken))
	}
	instead := ""
	if s.Empty {
		instead = ", in place of --empty"
	}
	if !s.Confirmed {
		site.Say("If any was taken before its node's data was reverted or damaged, answer no, and repeat the command with the newest of those in --from-backup%s.", instead)
	}
}

// markReverted records the operator's word. Reverted data looks intact, so a repeat without --reverted would advise starting it.
func markReverted(site Site, s Situation) error {
	for _, n := range s.nodes.where(func(n Node) bool { return s.isReverted(n) && s.data(n).isUsable() }) {
		if err := site.MarkReverted(n.ID, n.dir(s.current)); err != nil {
			return err
		}
	}
	return nil
}

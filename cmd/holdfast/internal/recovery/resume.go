package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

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

	starting := s.nodes.reached().where(func(n Node) bool { return !s.isStoppedMember(n) })
	start := addNodes
	if s.isDown() {
		start = restartCluster
	}
	settings, err := start(site, s, starting)
	if err != nil {
		return err
	}
	showResult(site, starting, s.nodes.absent(), settings)

	if err := cmp.Or(s.checkEarlyGrants(settings.NoGrantsUntil), s.checkStoppedMembers()); err != nil {
		return err
	}
	return checkRequestedPause(site, s)
}

func (s situation) isStoppedMember(n Node) bool {
	return s.data(n).hasServed() && !n.runsFrom(s.current) && !s.isOnlyVoter(n)
}

// isDown reports whether the only voter of a committed recovery is stopped, so that no node can join.
func (s situation) isDown() bool {
	return !s.best.runsFrom(s.current) && !slices.ContainsFunc(s.nodes, Node.hasLeader)
}

// lookAgain fails unless the same recovery is still committed.
func lookAgain(site Site, s situation) (situation, error) {
	now, err := assess(site.Look(), s.Request)
	if err == nil && (!now.isCommitted() || now.current != s.current) {
		err = refuse("the recovered cluster has lost its leader: repeat the command")
	}
	return now, err
}

// restartCluster starts a cluster that is down. The old cluster may have served meanwhile, so the pause depends on the old
// nodes' data, which is readable only once they are stopped.
func restartCluster(site Site, s situation, nodes nodeList) (Settings, error) {
	for _, n := range nodes.where(func(n Node) bool { return !n.runsFrom(s.current) }) {
		if err := site.Stop(n.ID); err != nil {
			return Settings{}, err
		}
	}
	now, err := lookAgain(site, s)
	if err != nil {
		return Settings{}, err
	}

	settings := Settings{Lineage: s.current, NoGrantsUntil: s.resumedPause(now.nodes)}
	if err := site.Save(settings); err != nil {
		return settings, err
	}
	return settings, startNodes(site, s, settings, nodes)
}

func (s situation) checkEarlyGrants(until time.Time) error {
	if s.choosesPause() {
		until = s.Until
	}
	early := s.survivors.where(func(n Node) bool { return n.runsFrom(s.current) && n.Host.NoGrantsUntil.Before(until) })
	if len(early) == 0 {
		return nil
	}
	return refuse("these nodes were already running, and grant before %s: %s. %s", formatTime(until), early, s.restartAdvice(early))
}

func (s situation) checkStoppedMembers() error {
	stopped := s.nodes.where(s.isStoppedMember)
	if len(stopped) == 0 {
		return nil
	}
	return refuse(`these members have stopped since they joined: %s. Unless they were reverted, run "cluster.sh start %[1]s"`, stopped)
}

// checkRequestedPause refuses if a running node pauses for longer than the operator has asked. Only a restart ends a pause.
// That can interrupt the service, so the operator runs it.
func checkRequestedPause(site Site, s situation) error {
	if !s.choosesPause() {
		return nil
	}
	late := nodeList(site.Look()).where(func(n Node) bool { return n.PausedUntil.After(s.Until) })
	if len(late) == 0 {
		return nil
	}

	if err := site.Save(Settings{Lineage: s.current, NoGrantsUntil: s.Until}); err != nil {
		return err
	}
	return refuse("these nodes still pause grants until %s, and only cluster.yaml has your choice: %s. If a job may still work "+
		"under a lost grant, repeat the command without flags, which puts the pause back in that file. %s",
		formatTime(late[0].PausedUntil), late, s.restartAdvice(late))
}

// restartAdvice names the nodes, because a command for all of them would fail at an absent host.
func (s situation) restartAdvice(nodes nodeList) string {
	if len(nodes.reached()) == 0 {
		return "Repair ssh to their hosts, and repeat the command"
	}
	return fmt.Sprintf("To apply cluster.yaml, run: %s push %s && %[1]s restart %[2]s", s.Script, nodes.reached())
}

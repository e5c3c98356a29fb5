package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// resume adds the nodes that a committed recovery lacks. It does not start a member that has stopped, which may have
// been reverted since.
func resume(site Hosts, s Situation) error {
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

func (s Situation) isStoppedMember(n Node) bool {
	return s.data(n).hasServed() && !n.runsFrom(s.current) && !s.isOnlyVoter(n)
}

// isDown reports whether the only voter of a committed recovery is stopped, so that no node can join.
func (s Situation) isDown() bool {
	return !s.best.runsFrom(s.current) && !slices.ContainsFunc(s.nodes, Node.HasLeader)
}

// restartCluster starts a cluster that is down. The old cluster may have served meanwhile, so the pause depends on the old
// nodes' data, which is readable only once they are stopped.
func restartCluster(site Hosts, s Situation, nodes Nodes) (Settings, error) {
	for _, n := range nodes.where(func(n Node) bool { return !n.runsFrom(s.current) }) {
		if err := site.Stop(n.ID); err != nil {
			return Settings{}, err
		}
	}
	now, err := s.lookAtSameRecovery()
	if err != nil {
		return Settings{}, err
	}

	settings := Settings{Lineage: s.current, NoGrantsUntil: s.resumedPause(now.nodes)}
	if err := site.Save(settings); err != nil {
		return settings, err
	}
	return settings, startNodes(site, s, settings, nodes)
}

func (s Situation) checkEarlyGrants(until time.Time) error {
	if s.ChoosesPause() {
		until = s.Until
	}
	early := s.survivors.where(func(n Node) bool { return n.runsFrom(s.current) && n.Host.NoGrantsUntil.Before(until) })
	if len(early) == 0 {
		return nil
	}
	return Refuse("these nodes were already running, and grant before %s: %s. %s", FormatTime(until), early, s.restartAdvice(early))
}

func (s Situation) checkStoppedMembers() error {
	stopped := s.nodes.where(s.isStoppedMember)
	if len(stopped) == 0 {
		return nil
	}
	return Refuse(`these members have stopped since they joined: %s. Unless they were reverted, run "cluster.sh start %[1]s"`, stopped)
}

// checkRequestedPause refuses if a running node pauses for longer than the operator has asked. Only a restart ends a pause.
// That can interrupt the service, so the operator runs it.
func checkRequestedPause(site Hosts, s Situation) error {
	if !s.ChoosesPause() {
		return nil
	}
	late := Nodes(site.Look()).where(func(n Node) bool { return n.PausedUntil.After(s.Until) })
	if len(late) == 0 {
		return nil
	}

	if err := site.Save(Settings{Lineage: s.current, NoGrantsUntil: s.Until}); err != nil {
		return err
	}
	return Refuse("these nodes still pause grants until %s, and only cluster.yaml has your choice: %s. If a job may still work "+
		"under a lost grant, repeat the command without flags, which puts the pause back in that file. %s",
		FormatTime(late[0].PausedUntil), late, s.restartAdvice(late))
}

// restartAdvice names the nodes, because a command for all of them would fail at an absent host.
func (s Situation) restartAdvice(nodes Nodes) string {
	if len(nodes.reached()) == 0 {
		return "Repair ssh to their hosts, and repeat the command"
	}
	return fmt.Sprintf("To apply cluster.yaml, run: %s push %s && %[1]s restart %[2]s", s.Script, nodes.reached())
}

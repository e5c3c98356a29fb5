package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
)

// Refusal is the reason not to go on, with the remedy.
type Refusal string

func (r Refusal) Error() string { return string(r) }

// Refuse returns a Refusal.
func Refuse(format string, args ...any) error { return Refusal(fmt.Sprintf(format, args...)) }

const (
	seeTwoClusters = `see "Two clusters" in the manual`
	seeRebuild     = `see "Rebuild from a backup" in the manual`
)

// Situation is the result of one look at the nodes.
type Situation struct {
	Request
	site      Site
	nodes     Nodes
	current   Lineage // the latest that has served
	survivors Nodes   // have usable data in current, and were not reverted
	best      Node    // the survivor with the newest log

	shorter shorterPause // of the plan that this run carries out, if any
}

// assess refuses unless a recovery is needed and safe, or one is committed.
func assess(site Site, nodes Nodes, r Request) (Situation, error) {
	s := Situation{Request: r, site: site, nodes: nodes}
	for _, n := range nodes.reached() {
		for l := range n.Host.Data {
			if n.data(l).hasServed() && n.installed().Includes(l) && l.Includes(s.current) {
				s.current = l
			}
		}
	}
	s.survivors = nodes.where(func(n Node) bool { return s.data(n).isUsable() && !s.isReverted(n) })
	if len(s.survivors) > 0 {
		s.best = slices.MaxFunc(s.survivors, func(a, b Node) int { return s.data(a).compare(s.data(b)) })
	}

	// The order matters: the remedies of later checks may restart a node.
	err := cmp.Or(s.checkFiles(), s.checkLeaders(), site.Check(s), s.checkOneCluster(), s.checkUnexamined(), s.checkEarlierPlans())
	switch {
	case err != nil || s.isCommitted():
	case s.FromBackup != nil:
		err = cmp.Or(s.checkNothingNewer(), s.checkEarlierRebuild(), s.checkNames(), s.checkTarget())
	default:
		err = cmp.Or(s.checkQuorum(), s.checkNames())
	}
	return s, cmp.Or(err, s.checkStartProblems())
}

func (s Situation) lookAgain() (Situation, error) {
	nodes, err := s.site.Look()
	if err != nil {
		return Situation{Request: s.Request, site: s.site}, err
	}
	return assess(s.site, nodes, s.Request)
}

// lookAtSameRecovery fails unless the same recovery is still committed.
func (s Situation) lookAtSameRecovery() (Situation, error) {
	now, err := s.lookAgain()
	if err == nil && (!now.isCommitted() || now.current != s.current) {
		err = Refuse("the recovered cluster has lost its leader: repeat the command")
	}
	return now, err
}

// Nodes returns all nodes.
func (s Situation) Nodes() Nodes { return s.nodes }

// Survivors returns the nodes that have usable data, and were not reverted.
func (s Situation) Survivors() Nodes { return s.survivors }

// Unexamined returns the nodes that may have a disk of which nothing is known, and were not reverted.
func (s Situation) Unexamined() Nodes {
	return s.nodes.where(func(n Node) bool { return n.isUnexamined() && !s.isReverted(n) })
}

// Founder returns the node that starts the new cluster.
func (s Situation) Founder() Node {
	if s.rebuilds() {
		return s.rebuildTarget()
	}
	return s.best
}

// source describes the data that the new cluster starts with.
func (s Situation) source() Data {
	if s.FromBackup != nil {
		return s.FromBackup.data()
	}
	return s.data(s.best)
}

// Lineage returns the latest lineage that has served.
func (s Situation) Lineage() Lineage { return s.current }

func (s Situation) advice() Advice     { return s.site.Advice(s) }
func (s Situation) data(n Node) Data   { return n.data(s.current) }
func (s Situation) clusterID() string  { return s.data(s.best).ClusterID }
func (s Situation) isLost(n Node) bool { return slices.Contains(s.Lost, n.ID) }

func (s Situation) isReverted(n Node) bool {
	return slices.Contains(s.Reverted, n.ID) || s.isMarkedReverted(n)
}

func (s Situation) isMarkedReverted(n Node) bool {
	if n.RevertedDir != n.dir(s.current) {
		return s.data(n).Reverted
	}
	// A mark outside the directory outlives it. It is void once that data is gone, and a later cluster has served.
	return s.data(n).hasServed() || s.parentLineage() == s.current
}

// isRecovered reports whether the current cluster is the result of a recovery such as the requested one.
func (s Situation) isRecovered() bool {
	return s.current != "" && (s.FromBackup == nil || s.current.includesRebuild(*s.FromBackup))
}

// isCommitted reports whether a recovered cluster has a leader, or needs only its survivor for one.
func (s Situation) isCommitted() bool {
	return s.isRecovered() && (slices.ContainsFunc(s.nodes, Node.HasLeader) || s.isOnlyVoter(s.best))
}

// isServing reports whether a recovered cluster has a leader.
func (s Situation) isServing() bool {
	return s.isRecovered() && slices.ContainsFunc(s.nodes, Node.HasLeader)
}

// nodesToStart returns the nodes that this run may start.
func (s Situation) nodesToStart() Nodes {
	return s.nodes.reached().where(func(n Node) bool { return !s.isServing() || !n.runsFrom(s.current) })
}

// checkStartProblems refuses if a node that this run stops would stay down.
func (s Situation) checkStartProblems() error {
	for _, n := range s.nodesToStart() {
		if n.Host.StartProblem != "" {
			return Refuse("%s could not start with this release: %s. Then %s", n.ID, n.Host.StartProblem, s.advice().Reconfigure)
		}
	}
	return nil
}

func (s Situation) isOnlyVoter(n Node) bool {
	d := s.data(n)
	return n.ID == s.best.ID && len(d.Voters) == 1 && d.Voters[n.ID] == d.Incarnation && !d.Diverged
}

func (s Situation) checkFiles() error {
	for _, n := range s.nodes {
		if n.Status != nil && problem.Has(n.Status.Problems, problem.FilesMissing) {
			return Refuse(`%s has lost its files, so its memory may be the last copy of the locks: `+
				`restart nothing, and see "Missing files" in the manual`, n.ID)
		}
	}
	return nil
}

// checkLeaders accepts only the leader of a recovered cluster.
func (s Situation) checkLeaders() error {
	for _, n := range s.nodes.where(Node.HasLeader) {
		isOther := func(o Node) bool { return s.data(o).ClusterID != n.Status.ClusterID }
		switch {
		case s.isRecovered() && n.runsFrom(s.current): // a member of the recovered cluster
		case slices.ContainsFunc(s.survivors, isOther):
			return Refuse("%s has a leader, but in another cluster than %s: %s", n.ID, s.survivors.where(isOther), seeTwoClusters)
		case s.FromBackup != nil && !s.Empty && !s.isRecovered() && n.Status.ClusterID != s.FromBackup.ClusterID:
			return Refuse("%s is the leader of another cluster than that of %s. If it was formed empty, it grants held keys: %s. "+
				"To give it up, %s, and name its nodes in --reverted", n.Status.Leader.Node, s.FromBackup.File, seeTwoClusters, s.advice().Stop)
		case !s.isRecovered() || len(s.survivors) == 0:
			return Refuse(`%s is the leader, so the quorum is not lost: %ssee "Replace a lost node" in the manual. `+
				"If nodes have been reverted to a snapshot, %s, and repeat the command with --reverted",
				n.Status.Leader.Node, s.advice().Undo, s.advice().Stop)
		}
	}
	return nil
}

// checkOneCluster leaves any choice between clusters to the operator, who alone knows which one clients have used.
func (s Situation) checkOneCluster() error {
	for _, n := range s.nodes.reached() {
		for _, l := range slices.Sorted(maps.Keys(n.Host.Data)) {
			isAncestor := s.current.Includes(l) && n.installed().Includes(l)
			if n.data(l).hasServed() && !isAncestor {
				return Refuse(`%s has data of cluster ID %s in %s, which the nodes are not all set to use: %s. `+
					`If you have given that cluster up, rename the directory to aside.old`, n.ID, n.data(l).ClusterID, n.dir(l), seeTwoClusters)
			}
		}
	}

	if s.rebuilds() {
		return nil // checkNothingNewer compares each survivor with the backup
	}

	best := s.data(s.best)
	for _, n := range s.survivors {
		d := s.data(n)
		if d.ClusterID != best.ClusterID {
			return Refuse("%s has cluster ID %s, and %s has %s: %s. To give up a node's data, name it in --reverted",
				n.ID, d.ClusterID, s.best.ID, best.ClusterID, seeTwoClusters)
		}
		if d.Superseded {
			return Refuse("%s has given way to another cluster, and lacks the locks of that one: %s", n.ID, seeTwoClusters)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(best.Voters)) {
		if !s.nodes.has(id) {
			return Refuse("%s is a voter, but %s", id, s.advice().AddVoter)
		}
	}
	return nil
}

// checkUnexamined precedes the refusals that propose --lost and --from-backup, which would lead the operator step by step
// to a rebuild although every disk may be intact.
func (s Situation) checkUnexamined() error {
	seeReach := s.advice().SeeReach
	if len(s.survivors) > 0 || s.FromBackup != nil || seeReach == "" {
		return nil
	}
	return Refuse("found no survivor, but the data of %s could not be examined, and may be intact: %s", s.Unexamined(), seeReach)
}

// earlierPlans returns the recoveries that some settings name, but that no host shows to have served.
func (s Situation) earlierPlans() (plans []Lineage) {
	for _, n := range s.nodes {
		_, saved := SplitDir(n.DataDir)
		plans = slices.Concat(plans, saved.withAncestors(), n.installed().withAncestors())
	}
	return slices.DeleteFunc(plans, s.current.Includes)
}

func (s Situation) checkEarlierPlans() error {
	if s.rebuilds() {
		return nil // the backup stands in for their survivors
	}
	for _, l := range s.earlierPlans() {
		n := s.nodes.get(l.survivor())
		if !n.data(l).IsUnstarted() || s.isReverted(n) {
			return Refuse(`the cluster was recovered from %s before, and the hosts that answer have only older data, or none: `+
				`bring back a node that has %s. If all are lost for good, see %q in the manual `+
				`for the older data, with a pause of --max-lease. If a backup is newer, repeat the command with --from-backup FILE. `+
				`If neither data nor a backup is left, repeat it with --empty; %s`,
				l.survivor(), s.nodes[0].dir(l), s.advice().ByHand, seeRebuild)
		}
	}
	return nil
}

func (s Situation) checkQuorum() error {
	voters := s.data(s.best).Voters
	intact := s.survivors.where(func(n Node) bool { return voters[n.ID] == s.data(n).Incarnation && !s.data(n).Diverged })
	strays := s.nodes.where(func(n Node) bool { return s.strayDir(n) != "" })

	const hasQuorum = "a quorum still has its data (%s), so nothing need be lost. " +
		"If one of those nodes was reverted or cannot start, name it in --reverted. Otherwise "
	switch {
	case len(intact) > len(voters)/2:
		return Refuse(hasQuorum+"%s, and check that they reach each other's peer port", intact, s.advice().Start(intact))
	case len(intact)+len(strays) > len(voters)/2:
		quorum := slices.Concat(intact, strays)
		return Refuse(hasQuorum+"push nothing, because %s joined with other settings: %s, and repeat the command",
			quorum, strays, s.advice().StartStrays(quorum))
	}
	return nil
}

// strayDir returns the directory with which a node has a vote, if that is not the recovery's.
func (s Situation) strayDir(n Node) string {
	voter, votes := s.data(s.best).Voters[n.ID]
	l, found := n.find(func(l Lineage) bool { return n.data(l).Incarnation == voter && !n.data(l).Diverged })
	if !votes || !found || l == s.current || s.isReverted(n) {
		return ""
	}
	return n.dir(l)
}

// checkNames requires the operator's word for each node that is left out, and that the facts do not contradict it.
func (s Situation) checkNames() error {
	unusable := s.nodes.where(func(n Node) bool { return !s.data(n).isUsable() && !s.isReverted(n) })
	unnamed := unusable.where(func(n Node) bool { return !s.isLost(n) })
	if len(unnamed) > 0 {
		return Refuse("found no usable data for %s. If a host can come back or a volume be mounted, do that, because it loses nothing. "+
			"If the data is gone for good, repeat the command with --lost %s", unnamed, strings.Join(unusable.ids(), ","))
	}
	if len(s.survivors) == 0 && s.FromBackup == nil {
		return Refuse("no node has usable data: repeat the command with --from-backup FILE, or with --empty if you have no backup; %s", seeRebuild)
	}

	// The files of a running node may yet turn out to be corrupt. If it is the last survivor, the command would fail either way.
	misnamed := s.survivors.where(s.isLost)
	if len(misnamed) < len(s.survivors) {
		misnamed = misnamed.where(func(n Node) bool { return !n.isRunning() })
	}
	if len(misnamed) > 0 {
		return Refuse("--lost names %s, whose data is usable: leave the name out, or move it to --reverted if the data must not be used", misnamed)
	}
	return nil
}

// describe says in one line what was found of a node.
func (s Situation) describe(n Node) string {
	d := s.data(n)
	switch {
	case n.Absent:
		return "not reached: " + n.HostError
	case n.Host == nil:
		return "its host cannot be examined"
	case s.isMarkedReverted(n):
		return "marked as reverted, so its data is not used; if it was named by mistake, " + s.advice().Unmark(n.dir(s.current))
	case n.Status != nil:
		return fmt.Sprintf("running %s as %s, cluster ID %s", n.Status.Version, n.Status.Role, cmp.Or(n.Status.ClusterID, "none"))
	case !d.isUsable():
		return cmp.Or(d.Problem, "no data in "+n.dir(s.current))
	case s.isReverted(n):
		return "reverted, so its data is not used"
	}
	return fmt.Sprintf("stopped, cluster ID %s, term %d, log index %d", d.ClusterID, d.Term, d.Index)
}

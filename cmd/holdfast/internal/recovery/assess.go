package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/internal/problem"
)

// Refusal is the reason not to go on, with the remedy.
type Refusal string

func (r Refusal) Error() string { return string(r) }

func refuse(format string, args ...any) error { return Refusal(fmt.Sprintf(format, args...)) }

const (
	seeTwoClusters = `see "Two clusters" in the manual`
	seeRebuild     = `see "Rebuild from a backup" in the manual`
)

// situation is the result of one look at the nodes.
type situation struct {
	Request
	nodes     nodeList
	current   Lineage  // the latest that has served
	survivors nodeList // have usable data in current, and were not reverted
	best      Node     // the survivor with the newest log
}

// assess refuses unless a recovery is needed and safe, or one is committed.
func assess(nodes nodeList, r Request) (situation, error) {
	s := situation{Request: r, nodes: nodes}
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
	err := cmp.Or(s.checkFiles(), s.checkLeaders(), s.checkCopy(), s.checkHosts(), s.checkOneCluster(), s.checkEarlierPlans())
	if err != nil || s.isCommitted() {
		return s, err
	}
	return s, cmp.Or(s.checkQuorum(), s.checkNames())
}

func (s situation) data(n Node) Data   { return n.data(s.current) }
func (s situation) clusterID() string  { return s.data(s.best).ClusterID }
func (s situation) isLost(n Node) bool { return slices.Contains(s.Lost, n.ID) }

func (s situation) isReverted(n Node) bool {
	return slices.Contains(s.Reverted, n.ID) || s.data(n).Reverted
}

// isCommitted reports whether a recovered cluster has a leader, or needs only its survivor for one.
func (s situation) isCommitted() bool {
	return s.current != "" && (slices.ContainsFunc(s.nodes, Node.hasLeader) || s.isOnlyVoter(s.best))
}

func (s situation) isOnlyVoter(n Node) bool {
	d := s.data(n)
	return n.ID == s.best.ID && len(d.Voters) == 1 && d.Voters[n.ID] == d.Incarnation && !d.Diverged
}

func (s situation) checkFiles() error {
	for _, n := range s.nodes {
		if n.Status != nil && problem.Has(n.Status.Problems, problem.FilesMissing) {
			return refuse(`%s has lost its files, so its memory may be the last copy of the locks: `+
				`restart nothing, and see "Missing files" in the manual`, n.ID)
		}
	}
	return nil
}

const afterRevert = "If nodes have been reverted to a snapshot, stop all nodes yourself, and repeat the command with --reverted"

// checkLeaders accepts only the leader of a recovered cluster.
func (s situation) checkLeaders() error {
	for _, n := range s.nodes.where(Node.hasLeader) {
		isOther := func(o Node) bool { return s.data(o).ClusterID != n.Status.ClusterID }
		switch {
		case s.current != "" && n.runsFrom(s.current): // a member of the recovered cluster
		case slices.ContainsFunc(s.survivors, isOther):
			return refuse("%s has a leader, but in another cluster than %s: %s", n.ID, s.survivors.where(isOther), seeTwoClusters)
		case s.current == "" || len(s.survivors) == 0:
			return refuse(`%s is the leader, so the quorum is not lost: %ssee "Replace a lost node" in the manual. %s`,
				n.Status.Leader.Node, s.undoAdvice(), afterRevert)
		}
	}
	return nil
}

// checkCopy refuses a copy of the setup directory that would roll the credentials or the rules back. A host that was lost or
// reverted may itself be the outdated side, so there only a revocation counts.
func (s situation) checkCopy() error {
	allRun := len(s.nodes.reached().where(func(n Node) bool { return !n.runsFrom(s.current) })) == 0
	if s.isCommitted() && allRun && !s.choosesPause() {
		return nil // no push follows
	}

	const remedy = `use the current copy of the setup directory. If you have no newer one, see "Recover with an older copy" in the manual`
	if revoking := s.nodes.where(func(n Node) bool { return n.Copy.UndoesRevocation }); len(revoking) > 0 {
		return refuse("this directory lacks a revocation that %s has: %s", revoking[0].ID, remedy)
	}

	members := s.nodes.where(func(n Node) bool { return s.data(n).hasServed() && !s.isReverted(n) })
	// If the members differ in their secrets, no copy could agree with all of them.
	secretsMatch := slices.ContainsFunc(members, func(n Node) bool { return len(n.Copy.OtherSecrets) == 0 })
	for _, n := range members {
		signs := n.Copy.StepsBack
		if !secretsMatch {
			signs = slices.Concat(signs, n.Copy.OtherSecrets)
		}
		if len(signs) > 0 {
			return refuse("compared with %s, this directory %s: %s", n.ID, strings.Join(signs, ", and "), remedy)
		}
	}
	return nil
}

func (s situation) checkHosts() error {
	for _, n := range s.nodes {
		switch {
		case n.Absent && n.isRunning() && !n.hasLeader():
			return refuse("%s is running, but ssh does not reach it (%s): repair ssh, or turn the host off", n.ID, n.HostError)
		case n.Absent:
			continue
		case n.Host == nil:
			return refuse("%s: %s", n.ID, n.HostError)
		case n.isRunning() && n.Status == nil:
			return refuse("%s is running, but its status is unknown (%s): let this machine reach its admin port; "+
				"if it hangs, stop it yourself", n.ID, n.StatusError)
		}

		isElsewhere := n.Host.DataDir != "" && n.dir(n.installed()) != n.Host.DataDir
		if isElsewhere && !s.isLost(n) {
			return refuse(`%s has the data-dir %s, but %s in cluster.yaml: use the current copy of the setup directory, or put `+
				`the one that has the locks in cluster.yaml, and run "holdfast setup" and "cluster.sh push %[1]s"`,
				n.ID, n.Host.DataDir, n.DataDir)
		}
	}
	return nil
}

// checkOneCluster leaves any choice between clusters to the operator, who alone knows which one clients have used.
func (s situation) checkOneCluster() error {
	for _, n := range s.nodes.reached() {
		for _, l := range slices.Sorted(maps.Keys(n.Host.Data)) {
			isAncestor := s.current.Includes(l) && n.installed().Includes(l)
			if n.data(l).hasServed() && !isAncestor {
				return refuse(`%s has data of cluster ID %s in %s, which the nodes are not all set to use: %s. `+
					`If you have given that cluster up, rename the directory to aside.old`, n.ID, n.data(l).ClusterID, n.dir(l), seeTwoClusters)
			}
		}
	}

	best := s.data(s.best)
	for _, n := range s.survivors {
		d := s.data(n)
		if d.ClusterID != best.ClusterID {
			return refuse("%s has cluster ID %s, and %s has %s: %s. To give up a node's data, name it in --reverted",
				n.ID, d.ClusterID, s.best.ID, best.ClusterID, seeTwoClusters)
		}
		if d.Superseded {
			return refuse("%s has given way to another cluster, and lacks the locks of that one: %s", n.ID, seeTwoClusters)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(best.Voters)) {
		if !s.nodes.has(id) {
			return refuse("%s is a voter, but is not in cluster.yaml: use the current copy of the setup directory, or add it to peers", id)
		}
	}
	return nil
}

// earlierPlans returns the recoveries that some settings name, but that no host shows to have served.
func (s situation) earlierPlans() (plans []Lineage) {
	for _, n := range s.nodes {
		_, saved := SplitDir(n.DataDir)
		plans = append(plans, saved, n.installed())
	}
	return slices.DeleteFunc(plans, s.current.Includes)
}

func (s situation) checkEarlierPlans() error {
	for _, l := range s.earlierPlans() {
		n := s.nodes.get(l.survivor())
		if !n.data(l).isUnstarted() || s.isReverted(n) {
			return refuse(`the cluster was recovered from %s before, and the hosts that answer have only older data, or none: `+
				`bring back a node that has %s. If all are lost for good, see "Recover without the script" in the manual `+
				`for the older data, with a pause of --max-lease. If a backup is newer, %s`, l.survivor(), s.nodes[0].dir(l), seeRebuild)
		}
	}
	return nil
}

// undoAdvice keeps an abandoned plan from taking effect with a later push.
func (s situation) undoAdvice() string {
	if len(s.earlierPlans()) == 0 {
		return ""
	}
	return fmt.Sprintf(`cluster.yaml or a host has the settings of a recovery; if that has never served, set data-dir back to %s, `+
		`remove no-grants-until, run "holdfast setup" and push; then `, s.nodes[0].dir(s.current))
}

func (s situation) checkQuorum() error {
	voters := s.data(s.best).Voters
	intact := s.survivors.where(func(n Node) bool { return voters[n.ID] == s.data(n).Incarnation && !s.data(n).Diverged })
	strays := s.nodes.where(func(n Node) bool { return s.strayDir(n) != "" })

	const hasQuorum = "a quorum still has its data (%s), so nothing need be lost. " +
		"If one of those nodes was reverted or cannot start, name it in --reverted. Otherwise "
	switch {
	case len(intact) > len(voters)/2:
		return refuse(hasQuorum+`%srun "cluster.sh start %[1]s", and check that they reach each other's peer port`, intact, s.undoAdvice())
	case len(intact)+len(strays) > len(voters)/2:
		quorum := slices.Concat(intact, strays)
		return refuse(hasQuorum+"push nothing, because %s joined with other settings: %s, and repeat the command",
			quorum, strays, s.startAdvice(quorum))
	}
	return nil
}

// strayDir returns the directory with which a node has a vote, if that is not the recovery's.
func (s situation) strayDir(n Node) string {
	voter, votes := s.data(s.best).Voters[n.ID]
	l, found := n.find(func(l Lineage) bool { return n.data(l).Incarnation == voter && !n.data(l).Diverged })
	if !votes || !found || l == s.current || s.isReverted(n) {
		return ""
	}
	return n.dir(l)
}

// startAdvice says how to start voters with the data that has their votes. "cluster.sh start" would push another data-dir.
func (s situation) startAdvice(voters nodeList) string {
	var steps []string
	for _, n := range voters {
		start := fmt.Sprintf(`run "%s on %s systemctl restart holdfast"`, s.Script, n.ID)
		dir := s.strayDir(n)
		switch {
		case dir != "" && dir != n.dir(n.inUse()):
			steps = append(steps, fmt.Sprintf("set data-dir to %s in holdfast.yaml on the host of %s", dir, n.ID), start)
		case !n.isRunning():
			steps = append(steps, start)
		}
	}
	return cmp.Or(strings.Join(steps, ", "), "check that they reach each other's peer port")
}

// checkNames requires the operator's word for each node that is left out, and that the facts do not contradict it.
func (s situation) checkNames() error {
	unusable := s.nodes.where(func(n Node) bool { return !s.data(n).isUsable() && !s.isReverted(n) })
	unnamed := unusable.where(func(n Node) bool { return !s.isLost(n) })
	if len(unnamed) > 0 {
		return refuse("found no usable data for %s. If a host can come back or a volume be mounted, do that, because it loses nothing. "+
			"If the data is gone for good, repeat the command with --lost %s", unnamed, strings.Join(unusable.ids(), ","))
	}
	if len(s.survivors) == 0 {
		return refuse("no node has usable data: %s", seeRebuild)
	}

	// The files of a running node may yet turn out to be corrupt. If it is the last survivor, the command would fail either way.
	misnamed := s.survivors.where(s.isLost)
	if len(misnamed) < len(s.survivors) {
		misnamed = misnamed.where(func(n Node) bool { return !n.isRunning() })
	}
	if len(misnamed) > 0 {
		return refuse("--lost names %s, whose data is usable: leave the name out, or move it to --reverted if the data must not be used", misnamed)
	}
	return nil
}

// describe says in one line what was found of a node.
func (s situation) describe(n Node) string {
	d := s.data(n)
	switch {
	case n.Absent:
		return "not reached: " + n.HostError
	case n.Host == nil:
		return "its host cannot be examined"
	case d.Reverted:
		return "marked as reverted, so its data is not used; if it was named by mistake, delete the file REVERTED in " + n.dir(s.current)
	case n.Status != nil:
		return fmt.Sprintf("running %s as %s, cluster ID %s", n.Status.Version, n.Status.Role, cmp.Or(n.Status.ClusterID, "none"))
	case !d.isUsable():
		return cmp.Or(d.Problem, "no data in "+n.dir(s.current))
	case s.isReverted(n):
		return "reverted, so its data is not used"
	}
	return fmt.Sprintf("stopped, cluster ID %s, term %d, log index %d", d.ClusterID, d.Term, d.Index)
}

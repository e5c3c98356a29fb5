package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

func (hostSite) Check(s Situation) error {
	return cmp.Or(s.checkCopy(), s.checkHosts())
}

// checkCopy refuses a copy of the setup directory that would roll the credentials or the rules back. A host that was lost or
// reverted may itself be the outdated side, so there only a revocation counts.
func (s Situation) checkCopy() error {
	allRun := len(s.nodes.reached().where(func(n Node) bool { return !n.runsFrom(s.current) })) == 0
	if s.isCommitted() && allRun {
		return nil // no push follows
	}

	const remedy = `use the current copy of the setup directory. If you have no newer one, see "Recover with an older copy" in the manual`
	if revoking := s.nodes.where(func(n Node) bool { return n.Copy.UndoesRevocation }); len(revoking) > 0 {
		return Refuse("this directory lacks a revocation that %s has, or trusts a CA that it has replaced: %s", revoking[0].ID, remedy)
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
			return Refuse("compared with %s, this directory %s: %s", n.ID, strings.Join(signs, ", and "), remedy)
		}
	}
	return nil
}

func (s Situation) checkHosts() error {
	for _, n := range s.nodes {
		switch {
		case n.Absent && n.isRunning() && !n.HasLeader():
			return Refuse("%s is running, but ssh does not reach it (%s): repair ssh, or turn the host off", n.ID, n.HostError)
		case n.Absent:
			continue
		case n.Host == nil:
			return Refuse("%s: %s", n.ID, n.HostError)
		case n.isRunning() && n.Status == nil:
			return Refuse("%s is running, but its status is unknown (%s): let this machine reach its admin port; "+
				"if it hangs, stop it yourself", n.ID, n.StatusError)
		}

		isElsewhere := n.Host.DataDir != "" && n.dir(n.installed()) != n.Host.DataDir
		if isElsewhere && !s.isLost(n) {
			return Refuse(`%s has the data-dir %s, but %s in cluster.yaml: use the current copy of the setup directory, or put `+
				`the one that has the locks in cluster.yaml, and run "holdfast setup" and "cluster.sh push %[1]s"`,
				n.ID, n.Host.DataDir, n.DataDir)
		}
	}
	return nil
}

func (hostSite) Advice(s Situation) Advice {
	var precautions []string
	if absent := s.nodes.absent(); len(absent) > 0 {
		precautions = append(precautions, "these hosts are off, and stay off, because old nodes can form a second cluster: "+absent.String())
	}
	precautions = append(precautions, "scheduled backups are suspended, and so is any automation that starts nodes or changes their settings")

	return Advice{
		Precautions: precautions,
		Stopped:     "stopped and disabled the nodes, but changed no data",
		ByHand:      "Recover without the script",
		Stop:        "stop all nodes yourself",
		Undo:        s.undoAdvice(),
		Start:       func(nodes Nodes) string { return fmt.Sprintf(`%srun "cluster.sh start %s"`, s.undoAdvice(), nodes) },
		StartStrays: s.startAdvice,
		AddVoter:    "is not in cluster.yaml: use the current copy of the setup directory, or add it to peers",
		Reconfigure: "repeat the command, once that file has the change",
		Unmark:      func(dir string) string { return "delete the file REVERTED in " + dir },
	}
}

// undoAdvice keeps an abandoned plan from taking effect with a later push.
func (s Situation) undoAdvice() string {
	if len(s.earlierPlans()) == 0 {
		return ""
	}
	return fmt.Sprintf(`cluster.yaml or a host has the settings of a recovery; if that has never served, set data-dir back to %s, `+
		`run "holdfast setup" and push; then `, s.nodes[0].dir(s.current))
}

// startAdvice says how to start voters with the data that has their votes. "cluster.sh start" would push another data-dir.
func (s Situation) startAdvice(voters Nodes) string {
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

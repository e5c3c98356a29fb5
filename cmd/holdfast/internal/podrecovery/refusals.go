package podrecovery

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
)

func (s *site) Check(now recovery.Situation) error {
	if err := s.checkNoDeletedClaims(); err != nil {
		return err
	}

	config := s.set.settings()
	for _, n := range now.Nodes() {
		if isUnknown(n) || (n.Absent && n.Status != nil) {
			return recovery.Refuse("%s: %s. If the node hangs, and the cluster has no leader, %s, and repeat the command", n.ID, n.HostError, s.stopAdvice())
		}
	}

	for _, n := range now.Survivors() {
		if inUse := s.pods[n.ID].settings(); n.Status != nil && !isWithin(config, inUse) {
			return recovery.Refuse(`%s runs from %s, but the StatefulSet has %s, so a new pod would lack its locks: restart nothing, and `+
				`apply your values or manifests with the data-dir and join-only of that pod`, n.ID, inUse.dataDir, config.dataDir)
		}
	}

	for _, n := range slices.Concat(now.Survivors(), recovery.Nodes{now.Founder()}) {
		if err := s.checkNotCordoned(n.ID); err != nil && !s.hasLeader() {
			return err
		}
	}
	return nil
}

// checkNoDeletedClaims refuses if only its pod keeps a volume from being released. It names all such volumes.
func (s *site) checkNoDeletedClaims() error {
	var ids, volumes []string
	for _, id := range s.ids {
		c := s.claimOf(id)
		if c.isTerminating() && c.volume() != "" && s.pods[id].exists() && !s.isStuck(s.pods[id]) {
			ids = append(ids, id)
			volumes = append(volumes, c.volume())
		}
	}
	if len(ids) == 0 {
		return nil
	}
	return recovery.Refuse(`the claims of %s are being deleted, so a stop could erase their volumes: run %s, and see "Bring a volume back" in the manual`,
		strings.Join(ids, " "), s.retainLine(strings.Join(volumes, " ")))
}

// checkNotCordoned refuses if a node's pod could not return to its machine.
func (s *site) checkNotCordoned(id string) error {
	if m := s.machines[s.machineOf[id]]; m.Spec.Unschedulable {
		return recovery.Refuse(`the machine of %s is cordoned, so a new pod could not start there: run "%s uncordon %s"`, id, s.kubectlLine(), m.Name)
	}
	return nil
}

// CheckRestart leaves stopped nodes alone: a refusal would not bring them back, and their pods start once the taint is gone.
func (s *site) CheckRestart(now recovery.Situation) error {
	if s.set.isStopped() {
		return nil
	}

	id := now.Founder().ID
	m := s.machines[s.machineOf[id]]
	// The pod also shows the tolerations that admission adds to the template's.
	tolerations := slices.Concat(s.set.Spec.Template.Spec.Tolerations, s.pods[id].Spec.Tolerations)
	for _, t := range m.Spec.Taints {
		if t.keepsOff(tolerations) {
			return recovery.Refuse("the machine %s has the taint %s, so a new pod of %s could not start there: remove the taint, or add a toleration "+
				"to the StatefulSet. If the volume can move to another machine, %s, and repeat the command", m.Name, t, id, s.stopAdvice())
		}
	}
	return nil
}

// isWithin reports whether next has the data directory of old, or that of a later recovery.
func isWithin(next, old nodeSettings) bool {
	return next.dirOf("") == old.dirOf("") && next.lineage().Includes(old.lineage())
}

func (s *site) Advice(now recovery.Situation) recovery.Advice {
	start := func(recovery.Nodes) string {
		if s.set.isStopped() {
			return "repeat the command with --give-up"
		}
		return `see "Fix a broken pod" in the manual`
	}
	advice := recovery.Advice{
		Precautions: s.precautions(now.Nodes()),
		Stopped:     "changed no data", // withNextStep says whether the nodes are stopped
		ByHand:      "Recovery steps on Kubernetes",
		Stop:        s.stopAdvice(),
		Start:       start,
		StartStrays: func(recovery.Nodes) string { return "name those in --reverted, because all pods get one data-dir" },
		AddVoter:    "the StatefulSet has no such pod: scale it up or, if it is scaled to 0, raise --replicas",
		Reconfigure: "repeat the command, once the StatefulSet and your values or manifests have the change",
		Unmark:      func(string) string { return s.unmarkAdvice() },
	}
	if unexamined := now.Unexamined(); len(unexamined) > 0 && !s.hasLeader() { // beside a leader, no volume is examined
		advice.Unexamined = s.describeUnexamined(unexamined)
		advice.SeeReach = seeVolumes
	}
	return advice
}

const seeVolumes = `see "Volumes that may still exist" in the manual`

func (s *site) describeUnexamined(nodes recovery.Nodes) []string {
	lines := []string{"warning: these volumes could not be examined, so they may be intact:"}
	for _, n := range nodes {
		lines = append(lines, fmt.Sprintf("  %s: %s", n.ID, s.claimOf(n.ID).volume()))
	}
	return append(lines,
		"A network volume moves off a dead machine without loss, if you turn the machine off and give it the taint",
		"node.kubernetes.io/out-of-service. For that and other causes, "+seeVolumes+".")
}

func (s *site) precautions(nodes recovery.Nodes) []string {
	var lost []string
	for _, n := range nodes {
		if p := s.pods[n.ID]; s.isOnLostMachine(p) {
			lost = append(lost, fmt.Sprintf("%s (%s)", p.Spec.NodeName, n.ID))
		} else if n.Absent && p.Spec.NodeName == "" {
			lost = append(lost, "any that has run "+n.ID)
		}
	}

	list := []string{fmt.Sprintf("you mean %s/%s in the context %s", s.namespace, s.name, s.context)}
	if len(lost) > 0 {
		list = append(list, fmt.Sprintf("these machines are off, and stay off: %s. NotReady does not mean off, "+
			"and old nodes that still run can form a second cluster", strings.Join(lost, ", ")))
	}
	return append(list, "reconcilers such as Argo CD and Flux are suspended, and so is any pipeline that deploys this StatefulSet")
}

func (s *site) stopAdvice() string {
	return fmt.Sprintf(`run "%s scale statefulset/%s --replicas=0", add --replicas %d`, s.kubectlLine(), s.name, len(s.ids))
}

func (s *site) unmarkAdvice() string {
	return fmt.Sprintf(`run "%s annotate statefulset/%s %s-", which clears the record of all nodes`, s.kubectlLine(), s.name, revertedAnnotation)
}

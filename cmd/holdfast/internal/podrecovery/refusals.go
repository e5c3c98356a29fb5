package podrecovery

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
)

func (s *site) Check(now recovery.Situation) error {
	config := s.set.settings()
	for _, n := range now.Nodes() {
		c := s.claimOf(n.ID)
		isKeptByPod := c.isTerminating() && c.volume() != "" && s.pods[n.ID].exists() && !s.isStuck(s.pods[n.ID])
		switch {
		case isKeptByPod:
			return recovery.Refuse(`the claim %s is being deleted, so stopping %s could erase its volume: run %s, and see "Bring a volume back" in the manual`,
				c.Name, n.ID, s.retainLine(c.volume()))
		case isUnknown(n) || (n.Absent && n.Status != nil):
			return recovery.Refuse("%s: %s. If the node hangs, and the cluster has no leader, %s, and repeat the command", n.ID, n.HostError, s.stopAdvice())
		}
	}

	for _, n := range now.Survivors() {
		if inUse := s.pods[n.ID].settings(); n.Status != nil && !isWithin(config, inUse) {
			return recovery.Refuse(`%s runs from %s, but the StatefulSet has %s, so a new pod would lack its locks: restart nothing, and `+
				`apply your values or manifests with the data-dir, join-only and no-grants-until of that pod`, n.ID, inUse.dataDir, config.dataDir)
		}
	}

	for _, n := range slices.Concat(now.Survivors(), recovery.Nodes{now.Founder()}) {
		if err := s.checkNotCordoned(n.ID); err != nil && !s.hasLeader() {
			return err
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
	return recovery.Advice{
		Precautions: s.precautions(now.Nodes()),
		Stopped:     "stopped",
		ByHand:      "Recovery steps on Kubernetes",
		Stop:        s.stopAdvice(),
		Start:       start,
		StartStrays: func(recovery.Nodes) string { return "name those in --reverted, because all pods get one data-dir" },
		AddVoter:    "the StatefulSet has no such pod: scale it up or, if it is scaled to 0, raise --replicas",
		Upgrade:     "add --image with such an image, which only a temporary pod runs",
		Unmark:      func(string) string { return s.unmarkAdvice() },
	}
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

package podrecovery

import (
	"cmp"
	"fmt"
	"strings"
)

// inventory is what Kubernetes reports at one time. The maps are by name.
type inventory struct {
	set      statefulSet
	pods     map[string]pod
	claims   map[string]claim
	machines map[string]machine
}

// isOnLostMachine reports whether a pod's machine is not ready, or no longer exists. The pod's own status is stale then.
func (inv inventory) isOnLostMachine(p pod) bool {
	return p.Spec.NodeName != "" && !inv.machines[p.Spec.NodeName].Status.Conditions.isReady()
}

func (inv inventory) runs(p pod) bool { return p.state().Running != nil && !inv.isOnLostMachine(p) }

// isStuck reports whether a pod has no machine that could start it.
func (inv inventory) isStuck(p pod) bool { return p.isUnschedulable() || inv.isOnLostMachine(p) }

func (inv inventory) hasCordonedMachine() bool {
	for _, m := range inv.machines {
		if m.Spec.Unschedulable && m.Status.Conditions.isReady() {
			return true
		}
	}
	return false
}

// describe says why a pod does not run.
func (inv inventory) describe(p pod) string {
	detail := cmp.Or(p.state().Waiting, p.state().Terminated)
	switch {
	case !p.exists():
		return "it has no pod"
	case inv.isOnLostMachine(p):
		return fmt.Sprintf("its machine %s is NotReady", p.Spec.NodeName)
	case p.isUnschedulable():
		reasons, _, _ := strings.Cut(p.Status.Conditions.get("PodScheduled").Message, ". ") // the rest is about preemption
		return "it fits no machine: " + reasons
	case p.isTerminating():
		return "Terminating"
	case detail != nil:
		return strings.TrimSpace(detail.Reason + " " + detail.Message)
	}
	return cmp.Or(p.Status.Message, p.Status.Phase)
}

package podrecovery

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
)

// idleLifetime ends the pods that a killed command leaves behind.
const idleLifetime = 2 * time.Hour

// idlePod returns a pod that runs the nodes' image with their security and placement settings, and does nothing.
func (set statefulSet) idlePod(role, id string) pod {
	template := set.Spec.Template
	node := template.container()

	spec := template.Spec
	spec.Volumes = nil
	spec.Affinity = affinity{Machines: spec.Affinity.Machines}
	spec.Spread = nil
	// Nothing sets this condition, so a Service or a disruption budget that selects the pod does not count it as ready.
	spec.ReadinessGates = []readinessGate{{"holdfast/never-ready"}}
	spec.RestartPolicy = "Never"
	spec.Deadline = int(idleLifetime.Seconds())
	spec.MountsToken = false
	spec.ServiceLinks = false
	spec.Containers = []container{{
		Name: containerName, Image: node.Image, ImagePullPolicy: node.ImagePullPolicy, SecurityContext: node.SecurityContext,
		// The image has no other program, so this one waits for a node that the pod does not have.
		Command: []string{program, "status", "--admin-endpoints=127.0.0.1:7422", "--wait=" + idleLifetime.String()},
	}}

	// Cluster Autoscaler spares the machine of a pod without a controller, unless the pod is marked as safe to evict.
	annotations := map[string]string{"karpenter.sh/do-not-disrupt": "true"}
	meta := metadata{GenerateName: id + "-" + role + "-", Labels: set.idleLabels(role, id), Annotations: merged(template.Annotations, annotations)}
	delete(meta.Annotations, "cluster-autoscaler.kubernetes.io/safe-to-evict")
	return pod{metadata: meta, Spec: spec}
}

// roleLabel returns the label whose value is the node of an idle pod.
func roleLabel(role string) string { return "holdfast/" + role }

// idleLabels returns the nodes' labels, which a policy may require, with a name and a role of the pod's own. It omits those
// by which the pod would count as a node: for the StatefulSet and its Services, or for a rule that keeps nodes apart.
func (set statefulSet) idleLabels(role, id string) map[string]string {
	template := set.Spec.Template
	selectors := []labelSelector{set.Spec.Selector}
	for _, term := range template.Spec.Affinity.Anti.Required {
		selectors = append(selectors, term.Selector)
	}
	for _, constraint := range template.Spec.Spread {
		if constraint.WhenUnsatisfiable == "DoNotSchedule" {
			selectors = append(selectors, constraint.Selector)
		}
	}

	own := map[string]string{"app.kubernetes.io/name": "holdfast-recovery", roleLabel(role): id}
	inherited := maps.Clone(template.Labels)
	for _, selector := range selectors {
		if !selector.matches(merged(inherited, own)) {
			continue
		}
		for _, key := range selector.requiredKeys() {
			delete(inherited, key)
		}
	}
	return merged(inherited, own)
}

// merged returns a new map with the entries of both, of which the second's take precedence.
func merged(first, second map[string]string) map[string]string {
	both := map[string]string{}
	maps.Copy(both, first)
	maps.Copy(both, second)
	return both
}

// idlePods returns the pods with a role for a node, including those of earlier runs.
func (inv inventory) idlePods(role, id string) (found []pod) {
	for _, p := range inv.pods {
		if p.Labels[roleLabel(role)] == id {
			found = append(found, p)
		}
	}
	return found
}

// podSize classifies the resources that an idle pod requests.
type podSize int

const (
	smallSize podSize = iota // fits beside a node
	nodeSize                 // passes any rule on sizes that the nodes pass
)

// createIdle first tries a pod with the labels that it has inherited from the nodes, because a policy may require them.
// Another policy may select pods by such a label, and demand what only a node has, such as a readiness probe.
func (s *site) createIdle(p pod, largest podSize) (name string, err error) {
	name, err = s.createInAnySize(p, largest)

	own := maps.Clone(p.Labels)
	maps.DeleteFunc(own, func(key, value string) bool {
		inherited, exists := s.set.Spec.Template.Labels[key]
		return exists && inherited == value
	})
	if err != nil && len(own) < len(p.Labels) {
		errInherited := err
		p.Labels = own
		name, err = s.createInAnySize(p, largest)
		if err != nil && err.Error() != errInherited.Error() { // either error may be the one that shows a quota
			err = fmt.Errorf("%w; without the nodes' labels: %w", errInherited, err)
		}
	}

	if exceedsQuota(err) {
		err = recovery.Refuse("%v. Raise the quota by one pod for each node, with twice a node's limits, and repeat the command", err)
	}
	return name, err
}

// createInAnySize tries ever larger requests, because a small pod fits beside a node, but a limit range or a policy may forbid it.
// The last attempt is as similar to a node as largest allows. Any error leads to the next attempt, because webhooks word their
// denials differently. So an attempt that only seemed to fail can leave a second pod.
func (s *site) createInAnySize(p pod, largest podSize) (name string, err error) {
	p.Spec.Containers = slices.Clone(p.Spec.Containers) // the caller may use its pod again
	c := &p.Spec.Containers[0]
	for _, requests := range []map[string]string{{"cpu": "0", "memory": "0"}, smallResources()} {
		c.Resources.Requests = requests
		created, err := s.k.create(s.ctx, "Pod", p.metadata, p.Spec)
		if err == nil {
			return created.Name, nil
		}
	}

	if largest == nodeSize {
		node := s.set.container()
		c.limitLike(node, 1)
		c.Resources.Requests = node.Resources.Requests
	}
	p.Annotations = s.set.Spec.Template.Annotations
	created, err := s.k.create(s.ctx, "Pod", p.metadata, p.Spec)
	return created.Name, err
}

func exceedsQuota(err error) bool {
	return err != nil && strings.Contains(err.Error(), "exceeded quota")
}

// smallResources meets the usual minimum of a limit range.
func smallResources() map[string]string { return map[string]string{"cpu": "100m", "memory": "128Mi"} }

// limitLike gives a container a node's limits, with a multiple of its memory.
func (c *container) limitLike(node container, factor int) {
	c.Resources.Limits = maps.Clone(node.Resources.Limits)
	if memory := node.Resources.Limits["memory"]; memory != "" {
		c.Resources.Limits["memory"] = multiply(memory, factor)
	}
	if v := node.Env.named("GOMEMLIMIT"); v.Name != "" {
		v.Value = multiply(v.Value, factor)
		c.Env = environment{v}
	}
}

// deleteIdle uses force, because a pod on a lost machine would otherwise remain, and keep its claim from being replaced.
func (s *site) deleteIdle(role string, ids ...string) error {
	for _, id := range ids {
		for _, p := range s.idlePods(role, id) {
			if err := s.k.deletePod(s.ctx, p.metadata, true); err != nil {
				return err
			}
		}
	}
	return nil
}

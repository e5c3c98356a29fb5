package podrecovery

import (
	"maps"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
)

// idleLifetime ends the pods that a killed command leaves behind.
const idleLifetime = 2 * time.Hour

// idlePod returns a pod that runs the nodes' image with their security and placement settings, and does nothing. Its
// label holdfast/ROLE names a node. It has none of the nodes' labels, so that no Service or StatefulSet selects it.
func (set statefulSet) idlePod(role, id string) pod {
	template := set.Spec.Template
	node := template.container()

	spec := template.Spec
	spec.Volumes = nil
	spec.Affinity = affinity{Machines: spec.Affinity.Machines}
	spec.RestartPolicy = "Never"
	spec.Deadline = int(idleLifetime.Seconds())
	spec.MountsToken = false
	spec.ServiceLinks = false
	spec.Containers = []container{{
		Name: containerName, Image: node.Image, ImagePullPolicy: node.ImagePullPolicy, SecurityContext: node.SecurityContext,
		// The image has no other program, so this one waits for a node that the pod does not have.
		Command: []string{program, "status", "--admin-endpoints=127.0.0.1:7422", "--wait=" + idleLifetime.String()},
	}}

	labels := map[string]string{"app.kubernetes.io/name": "holdfast-recovery", "holdfast/" + role: id}
	return pod{metadata: metadata{GenerateName: id + "-" + role + "-", Labels: labels, Annotations: template.Annotations}, Spec: spec}
}

// idlePods returns the pods with a role for a node, including those of earlier runs.
func (inv inventory) idlePods(role, id string) (found []pod) {
	for _, p := range inv.pods {
		if p.Labels["holdfast/"+role] == id {
			found = append(found, p)
		}
	}
	return found
}

// createIdle creates a pod that requests nothing, so that it fits beside a node. If a quota or a limit range forbids its
// resources, the pod gets the nodes' own.
func (s *site) createIdle(p pod) (metadata, error) {
	node := s.set.container()
	c := &p.Spec.Containers[0]
	c.Resources.Requests = map[string]string{"cpu": "0", "memory": "0"}
	created, err := s.k.create(s.ctx, "Pod", p.metadata, p.Spec)
	if !hasReason(err, "Forbidden") {
		return created, err
	}

	c.limitLike(node, 1)
	c.Resources.Requests = node.Resources.Requests
	created, err = s.k.create(s.ctx, "Pod", p.metadata, p.Spec)
	if err != nil && strings.Contains(err.Error(), "exceeded quota") {
		err = recovery.Refuse("%v. Raise the quota by one pod for each node, with twice a node's limits, and repeat the command", err)
	}
	return created, err
}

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

var leadingNumber = regexp.MustCompile(`^\d+`)

// multiply takes a whole number with a suffix, which is the form of both GOMEMLIMIT and a stored quantity.
func multiply(quantity string, factor int) string {
	return leadingNumber.ReplaceAllStringFunc(quantity, func(digits string) string {
		n, _ := strconv.Atoi(digits)
		return strconv.Itoa(n * factor)
	})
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

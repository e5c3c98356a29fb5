package podrecovery

import (
	"fmt"
	"slices"
)

const (
	placeholderRole = "placeholder"
	podNameLabel    = "statefulset.kubernetes.io/pod-name"
)

// reserveUnlessDenied is reserveMachine, but only warns if a policy denies the placeholder, because the nodes would otherwise
// stay stopped at every repeat. An outage of admission, such as a webhook's, gives the same errors. To tell the two apart,
// it creates the node's worker again, which was admitted before.
func (s *site) reserveUnlessDenied(id string) error {
	errFirst := s.reserveMachine(id)
	if errFirst == nil {
		return nil
	}

	// Attempts that only seemed to fail may have left placeholders, which would take the worker's room in a quota.
	if err := s.k.deleteLabeled(s.ctx, roleLabel(placeholderRole), id); err != nil {
		return err
	}
	errWorker := s.replaceWorker(id, false)
	if errWorker != nil {
		return fmt.Errorf("reserve the machine of %s: no pod is admitted: %w", id, errWorker)
	}
	s.deleteWorkers(s.ctx)

	// An outage may have ended between the placeholder and the worker.
	if err := s.reserveMachine(id); err != nil {
		s.Say(`warning: %v. If another pod takes that machine, %s stays Pending: see "While pods lack machines" in the manual`, err, id)
	}
	return nil
}

// reserveMachine keeps the other nodes' pods off a node's machine while its own pod is gone. Under hard anti-affinity, a pod
// without a volume would take that machine, and the node could not return to its local volume.
func (s *site) reserveMachine(id string) error {
	others := slices.DeleteFunc(slices.Clone(s.ids), func(other string) bool { return other == id })
	repelled := labelSelector{MatchExpressions: []requirement{{podNameLabel, "In", others}}}

	var terms []affinityTerm
	template := s.set.Spec.Template
	for _, term := range template.Spec.Affinity.Anti.Required {
		if term.Selector.matches(template.Labels) {
			terms = append(terms, affinityTerm{term.TopologyKey, repelled})
		}
	}
	if len(terms) == 0 || len(others) == 0 {
		return nil
	}

	p := s.set.idlePod(placeholderRole, id)
	p.Spec.NodeName = s.machineOf[id]
	p.Spec.Affinity.Anti.Required = terms
	p.Spec.Containers[0].Resources.Limits = smallResources() // a quota may require them
	if _, err := s.createIdle(p); err != nil {
		return fmt.Errorf("reserve the machine of %s: %w", id, err)
	}
	return nil
}

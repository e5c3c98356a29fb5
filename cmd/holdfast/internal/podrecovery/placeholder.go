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
// it checks after a failed round that pods are admitted. The outage may have ended just before that check, so another round
// follows. One outage cannot spoil the rounds on both sides of a check.
//
// A placeholder of a node's size can take the room that the node needs. So the first round stays small, or an outage that
// ended before its last attempt would lead to such a placeholder. If only a node's size is allowed, two rounds remain.
func (s *site) reserveUnlessDenied(id string) error {
	for _, largest := range []podSize{smallSize, nodeSize} {
		err := s.reserveMachine(id, largest)
		if err == nil {
			return nil
		}
		if err := s.checkAdmission(id); err != nil {
			return err
		}
	}

	if err := s.reserveMachine(id, nodeSize); err != nil {
		s.Say(`warning: %v. If another pod takes that machine, %s stays Pending: see "While pods lack machines" in the manual`, err, id)
	}
	return nil
}

// checkAdmission creates a node's worker again, which was admitted before. It leaves no worker or placeholder.
func (s *site) checkAdmission(id string) error {
	// Attempts that only seemed to fail may have left placeholders, which would take the worker's room in a quota.
	if err := s.k.deleteLabeled(s.ctx, roleLabel(placeholderRole), id); err != nil {
		return err
	}
	if err := s.replaceWorker(id, false); err != nil {
		return fmt.Errorf("reserve the machine of %s: no pod is admitted: %w", id, err)
	}
	s.deleteWorkers(s.ctx)
	return nil
}

// reserveMachine keeps the other nodes' pods off a node's machine while its own pod is gone. Under hard anti-affinity, a pod
// without a volume would take that machine, and the node could not return to its local volume.
func (s *site) reserveMachine(id string, largest podSize) error {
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
	if _, err := s.createIdle(p, largest); err != nil {
		return fmt.Errorf("reserve the machine of %s: %w", id, err)
	}
	return nil
}

package podrecovery

import (
	"fmt"
	"slices"
)

const (
	placeholderRole = "placeholder"
	podNameLabel    = "statefulset.kubernetes.io/pod-name"
)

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

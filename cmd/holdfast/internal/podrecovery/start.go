package podrecovery

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
)

const (
	startTimeout = 5 * time.Minute
	// joinTimeout allows for DNS caches, which keep the survivor's old address for 30 s.
	joinTimeout = 90 * time.Second
)

func (s *site) StartAll(now recovery.Situation, l recovery.Lineage) error {
	survivor := now.Founder().ID
	s.deleteWorkers(s.ctx) // first, because they count toward a quota
	if err := s.refresh(); err != nil {
		return err
	}
	if err := s.deleteIdle(placeholderRole, s.ids...); err != nil { // an earlier plan may have had another survivor
		return err
	}
	if err := s.reserveUnlessDenied(survivor); err != nil {
		return err
	}

	s.started = l
	for _, n := range now.Nodes() {
		s.wasEmpty[n.ID] = n.IsEmpty()
	}
	s.Say("scaling %s to %d, with data-dir and join-only", s.name, len(s.ids))
	if err := s.apply(s.set.running(len(s.ids), l)); err != nil {
		return err
	}
	if err := s.awaitVoters(startTimeout, func(id string) bool { return id == survivor }); err != nil {
		return err
	}
	s.Say("the cluster has a leader, so holders can renew their locks")
	if err := s.deleteIdle(placeholderRole, survivor); err != nil {
		return err
	}

	canJoin := func(id string) bool { return !s.isStuck(s.pods[id]) && !s.unmountable[id] }
	err := s.awaitVoters(joinTimeout, canJoin)
	if err != nil && !errors.Is(err, errTimeout) { // the result lists the nodes that are missing
		return err
	}
	return s.finish(now)
}

// awaitVoters waits until the selected nodes are ready voters.
func (s *site) awaitVoters(limit time.Duration, selected func(id string) bool) error {
	return s.await(limit, func() (string, error) {
		if err := s.askNodes(); err != nil {
			return "", err
		}
		for _, n := range s.nodes {
			if why := s.notReadyVoter(n); why != "" && selected(n.ID) {
				return n.ID + ": " + why, nil
			}
		}
		return "", nil
	})
}

// notReadyVoter returns why a node is not a ready voter, or "".
func (s *site) notReadyVoter(n recovery.Node) string {
	return adminclient.NodeStatus{Status: n.Status, Error: cmp.Or(n.StatusError, s.describeStarted(n.ID))}.NotReadyVoter()
}

// describeStarted says why a node's pod does not run although the StatefulSet is scaled up. The placeholder counts toward
// a quota, and only the StatefulSet's events show that a pod was denied. The controller doubles its delay at each retry. A raised
// quota does not end that delay, but any change of the StatefulSet does.
func (s *site) describeStarted(id string) string {
	p := s.pods[id]
	if p.exists() {
		return s.describe(p)
	}

	advice := fmt.Sprintf(`if "%[1]s describe statefulset/%[2]s" shows an exceeded quota, raise it by one pod, and wake the controller with `+
		`"%[1]s annotate statefulset/%[2]s --overwrite holdfast/retry=$(date +%%s)"`, s.kubectlLine(), s.name)
	if len(s.idlePods(placeholderRole, id)) > 0 {
		advice += "; do not delete the placeholder pod, which reserves the node's machine"
	}
	return fmt.Sprintf("%s (%s)", s.describe(p), advice)
}

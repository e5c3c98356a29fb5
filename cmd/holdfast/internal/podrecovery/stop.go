package podrecovery

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
)

// stopTimeout exceeds the minute for which --keep-quorum can delay a node without a leader.
const stopTimeout = 2 * time.Minute

func (s *site) StopAll(now recovery.Situation) error {
	if err := s.CheckRestart(now); err != nil { // a taint may have come during the question
		return err
	}
	reverted, err := s.set.revertedDirs()
	if err != nil {
		return err
	}
	for _, id := range now.Reverted {
		reverted[id] = s.set.settings().dirOf(now.Lineage())
	}
	u := s.set.stopped(len(s.ids))
	if len(reverted) > 0 {
		record, _ := json.Marshal(reverted) // strings always encode
		u.annotations[revertedAnnotation] = string(record)
	}

	s.Say("scaling %s to 0", s.name)
	if err := s.apply(u); err != nil {
		return err
	}
	err = s.await(stopTimeout, s.removePods)
	s.hasStopped = err == nil
	return err
}

// MarkReverted has nothing left to do, because StopAll records the nodes in the patch that stops them.
func (s *site) MarkReverted(string, string) error { return nil }

// removePods deletes the pods that no machine will report as stopped, and returns what remains.
func (s *site) removePods() (string, error) {
	var remaining []string
	for _, id := range s.ids {
		p := s.pods[id]
		switch {
		case !p.exists():
			continue
		case !s.isOnLostMachine(p):
		case !s.isNamed(id):
			return "", recovery.Refuse("%s cannot be stopped, because %s: bring the machine back, or turn it off and name the pod in --lost", id, s.describe(p))
		default:
			s.Say("deleting the pod %s by force, because %s", id, s.describe(p))
			if err := s.k.deletePod(s.ctx, p.metadata, true); err != nil {
				return "", err
			}
		}
		remaining = append(remaining, id)
	}

	// The controller may still be creating a pod. It also counts those beyond a --replicas that is too low.
	isSettled := s.set.Status.ObservedGeneration >= s.set.Generation && s.set.Status.Replicas == 0
	switch {
	case len(remaining) > 0:
		return strings.Join(remaining, ", ") + " to stop", nil
	case !isSettled:
		return "the StatefulSet to report no pods", nil
	}
	return "", nil
}

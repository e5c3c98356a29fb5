package podrecovery

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
)

// restartTimeout exceeds the pods' default grace period, for which a node that the quorum needs keeps running.
const restartTimeout = 15 * time.Minute

// Resume adds no node, because every new pod gets the recovery's settings and joins by itself.
func (s *site) Resume(now recovery.Situation) error {
	if !s.hasLeader() || s.set.isStopped() {
		return recovery.Restart(now)
	}
	if now.ChoosesPause() {
		if err := s.changePause(recovery.Settings{Lineage: now.Lineage(), NoGrantsUntil: now.Until}); err != nil {
			return err
		}
	}
	if err := s.verify(); err != nil {
		return err
	}

	for _, n := range s.nodes {
		if s.notReadyVoter(n) != "" {
			continue
		}
		if err := s.deleteIdle(placeholderRole, n.ID); err != nil {
			return err
		}
	}
	return s.showResult()
}

// verify only reports: the cluster has been serving, and the pause is judged by this machine's clock.
func (s *site) verify() error {
	want := s.set.settings()
	if !want.joinOnly {
		return recovery.Refuse("the StatefulSet lacks join-only, so pods with empty volumes could form a second cluster: apply your values or manifests with it")
	}

	flag := "--no-pause"
	if want.noGrantsUntil.After(time.Now()) {
		flag = "--no-grants-until " + want.noGrantsUntil.UTC().Format(time.RFC3339Nano)
	}
	if outdated := s.outdatedPods(want); len(outdated) > 0 {
		return recovery.Refuse("these pods have another pause or data directory than the StatefulSet: %s. "+
			"To restart them with the StatefulSet's, repeat the command with %s", strings.Join(outdated, " "), flag)
	}
	if id := s.firstUnpaused(); id != "" {
		return recovery.Refusal(s.describeUnpaused(id))
	}
	return nil
}

// differ reports whether two nodes would behave differently. Pauses that are over do not differ.
func differ(a, b nodeSettings) bool {
	isPaused := a.noGrantsUntil.After(time.Now()) || b.noGrantsUntil.After(time.Now())
	return a.dataDir != b.dataDir || (isPaused && !a.noGrantsUntil.Equal(b.noGrantsUntil))
}

// outdatedPods returns the pods that run, or could start, with other settings.
func (s *site) outdatedPods(want nodeSettings) (ids []string) {
	for _, id := range s.ids {
		p := s.pods[id]
		hasStopped := !p.exists() || (p.isTerminating() && !s.runs(p))
		if !hasStopped && differ(p.settings(), want) {
			ids = append(ids, id)
		}
	}
	return ids
}

// changePause restarts the pods itself, because Kubernetes ends a rollout at the first pod that stays Pending.
func (s *site) changePause(settings recovery.Settings) error {
	want := s.set.settings()
	want.noGrantsUntil = settings.NoGrantsUntil
	if !differ(s.set.settings(), want) && len(s.outdatedPods(want)) == 0 {
		return nil
	}
	if err := s.confirmPause(settings.NoGrantsUntil); err != nil {
		return err
	}

	running := slices.DeleteFunc(slices.Clone(s.ids), func(id string) bool { return !s.runs(s.pods[id]) })
	for _, id := range running {
		if err := s.checkNotCordoned(id); err != nil {
			return err
		}
	}
	for _, id := range running { // before the patch, after which the controller may delete a pod at once
		if err := s.reserveBesideNode(id); err != nil {
			return err
		}
	}
	if err := s.apply(s.set.running(len(s.ids), settings)); err != nil {
		return err
	}
	if err := s.await(restartTimeout, s.restartNext); err != nil {
		return err
	}
	return s.askNodes()
}

func (s *site) confirmPause(until time.Time) error {
	if until.IsZero() {
		s.Say("Plan: end the pause.")
	} else {
		s.Say("Plan: pause grants until %s.", recovery.FormatTime(until))
	}
	if old := s.set.settings().noGrantsUntil; until.Before(old) {
		s.Say("warning: until %s, a key may be granted while a job still holds it under a lost grant", recovery.FormatTime(old))
	}
	if s.request.Confirmed {
		return nil
	}
	if err := s.Confirm("Restart the pods one at a time? With fewer than three voters, each restart interrupts the service."); err != nil {
		return err
	}
	return s.refresh()
}

// restartNext takes the next step of a rolling restart, and returns what it waits for. It begins at the highest ordinal,
// as the controller does, so that the two never stop different pods at once.
func (s *site) restartNext() (string, error) {
	if s.set.Status.ObservedGeneration < s.set.Generation {
		return "the StatefulSet's controller", nil // it would replace a pod with an outdated one
	}

	outdated := s.outdatedPods(s.set.settings())
	for _, id := range slices.Backward(s.ids) {
		p := s.pods[id]
		isOutdated := slices.Contains(outdated, id)
		mustReturn := s.machineOf[id] != "" // it has answered the look
		switch {
		case isOutdated && !p.isTerminating():
			s.Say("restarting %s", id)
			return id, s.k.deletePod(s.ctx, p.metadata, false)
		case isOutdated:
			return id + " to stop", nil
		case mustReturn && (p.isTerminating() || !p.Status.Conditions.isReady()):
			return fmt.Sprintf("%s to be ready (%s)", id, s.describe(p)), nil
		}
	}
	return "", nil
}

package podrecovery

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
)

// examineForRebuild is examineAll, but provides a node for the backup if no volume is left.
func (s *site) examineForRebuild() error {
	if err := s.checkRebuildable(); err != nil {
		return err
	}
	if err := s.examineAll(); err != nil {
		return err
	}
	hasVolume := slices.ContainsFunc(s.nodes, func(n recovery.Node) bool { return !n.Absent })
	i := slices.IndexFunc(s.ids, s.canGetVolume)
	if hasVolume || i < 0 || s.spare != "" {
		return nil
	}

	// Binding a claim is a change, so until the stop, the node counts as one with an empty volume.
	if !s.hasStopped {
		s.nodes[i].Absent = false
		s.nodes[i].Host = s.imageReport
		return nil
	}
	if err := s.chooseSpare(s.ids[i]); err != nil {
		return err
	}
	return s.examineAll()
}

// canGetVolume reports whether a node's claim is missing, or unbound and not waiting for a volume on a lost machine.
func (s *site) canGetVolume(id string) bool {
	c := s.claimOf(id)
	selected := c.Annotations["volume.kubernetes.io/selected-node"]
	return c.volume() == "" && !c.isTerminating() && (selected == "" || s.machines[selected].Status.Conditions.isReady())
}

// chooseSpare lets a worker mount a node's unbound claim. It creates a missing one as the StatefulSet's controller would.
func (s *site) chooseSpare(id string) error {
	s.spare = id
	if s.claimOf(id).Name != "" {
		return nil
	}

	template := s.set.claimTemplate()
	meta := metadata{Name: s.set.claimName(id), Labels: merged(template.Labels, s.set.Spec.Selector.MatchLabels), Annotations: template.Annotations}
	s.Say("creating the claim %s", meta.Name)
	_, err := s.k.create(s.ctx, "PersistentVolumeClaim", meta, template.Spec)
	return err
}

// checkRebuildable sets s.imageReport. It tries the images without a volume, so that a wrong one does not pass for lost volumes.
func (s *site) checkRebuildable() error {
	if s.imageReport != nil {
		return nil
	}
	config := s.set.settings()
	lacksAddr := slices.ContainsFunc(s.ids, func(id string) bool { return config.peerAddr(id) == "" })
	if config.clusterName == "" || lacksAddr {
		return recovery.Refuse("a rebuild needs the cluster's name and each pod's address: " +
			"put HOLDFAST_CLUSTER_NAME and HOLDFAST_PEERS under env, as plain values")
	}

	nodeImage := s.set.container().Image
	for _, image := range slices.Compact([]string{nodeImage, cmp.Or(s.image, nodeImage)}) {
		report, err := s.tryImage(image)
		if err != nil {
			return fmt.Errorf("check the image %s: %w", image, err)
		}
		s.imageReport = &report
	}
	return nil
}

// tryImage uses a worker that belongs to the StatefulSet, and to no node.
func (s *site) tryImage(image string) (report recovery.Host, err error) {
	if err := s.deleteIdle(workerRole, s.name); err != nil {
		return report, err
	}
	p := s.set.idlePod(workerRole, s.name)
	p.Spec.Containers[0].Image = image
	p.Spec.Containers[0].limitLike(s.set.container(), 1)
	if err := s.createWorker(s.name, p); err != nil {
		return report, err
	}
	name := s.workers[s.name]

	err = s.await(mountTimeout, func() (string, error) {
		switch w := s.worker(s.name); {
		case s.runs(w):
			return "", nil
		case w.hasEnded() || w.cannotStart():
			return "", errors.New(s.describe(w))
		default:
			return fmt.Sprintf("the pod %s (%s)", name, s.describe(w)), nil
		}
	})
	if err != nil {
		return report, err
	}
	return s.report(name, s.name, imageDataDir)
}

func (s *site) Rebuild(id string, archive []byte, newDir string, flags ...string) error {
	config := s.set.settings()
	args := []string{"rebuild-dir", newDir, id, config.peerAddr(id), "--log-store=" + config.logStore}
	return s.createDirectory("rebuilding", id, newDir, bytes.NewReader(archive), append(args, flags...)...)
}

// showHowToFreeAClaim scales to 0 first, because a single node without join-only would form an empty cluster on the new volume.
func (s *site) showHowToFreeAClaim() {
	i := slices.IndexFunc(s.ids, func(id string) bool { return s.claimOf(id).volume() != "" })
	if i < 0 || s.spare != "" {
		return
	}
	c := s.claimOf(s.ids[i])
	kubectl := s.kubectlLine()
	s.Say("Make sure that the machine of %s is off. Then set its volume aside, and repeat the command with --replicas %d:", s.ids[i], len(s.ids))
	s.showChain(
		s.sameVolumeLine(c),
		fmt.Sprintf("%s scale statefulset/%s --replicas=0", kubectl, s.name),
		s.retainLine(c.volume()),
		fmt.Sprintf("%s delete pod %s --ignore-not-found --force=%t", kubectl, s.ids[i], s.isOnLostMachine(s.pods[s.ids[i]])),
		fmt.Sprintf("%s delete pvc %s --ignore-not-found", kubectl, c.Name))
}

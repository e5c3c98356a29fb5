package podrecovery

import (
	"bytes"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
)

// Resume adds no node, because every new pod gets the recovery's settings and joins by itself.
func (s *site) Resume(now recovery.Situation) error {
	if !s.hasLeader() || s.set.isStopped() {
		return recovery.Restart(now)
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
	return s.finish(now)
}

// verify only reports, because the cluster has been serving.
func (s *site) verify() error {
	want := s.set.settings()
	if !want.joinOnly {
		return recovery.Refuse("the StatefulSet lacks join-only, so pods with empty volumes could form a second cluster: apply your values or manifests with it")
	}
	for _, id := range s.ids {
		if p := s.pods[id]; p.exists() && !p.isTerminating() && p.settings().dataDir != want.dataDir {
			return recovery.Refuse(`%s has the data directory %s, but the StatefulSet has %s: delete that pod if it is Pending, `+
				`and otherwise see "Deploy after a recovery" in the manual`,
				id, p.settings().dataDir, want.dataDir)
		}
	}
	return nil
}

// Pause runs the command inside a pod, whose environment has the admin port's address and credentials.
func (s *site) Pause(members []string, d time.Duration) error {
	id := members[0]
	if leader := s.nodes[slices.Index(s.ids, id)].Status.Leader.Node; slices.Contains(members, leader) {
		id = leader
	}
	length := "end"
	if d > 0 {
		length = d.String()
	}

	out, err := s.k.exec(s.ctx, id, nil, "pause", length)
	if err == nil {
		s.Say("%s", bytes.TrimSpace(out))
	}
	return err
}

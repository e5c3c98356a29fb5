//go:build integration && nightly

package tests

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
)

// unschedulable adds a field to the pods, which Helm removes only if it compares with the revision that added it.
const unschedulable = "nodeSelector: {disk: none}"

// wantRepaired requires that the pods can be scheduled again, and that the release accepts an upgrade.
func (s *apiServer) wantRepaired() {
	s.t.Helper()
	if selector := s.live().set(s.t).Spec.Template.Spec.NodeSelector; len(selector) > 0 {
		s.t.Errorf("the pods still select %v", selector)
	}
	s.run = nil
	s.mustHelm(s.upgrade(chartDir, "image: {tag: next}")...)
}

func TestNoCheckBlocksRollback(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	s.mustHelm(s.upgrade(chartDir, "check: {quorum: true}")...)
	s.failRollout(chartDir, unschedulable)
	s.run = refuseAll
	s.mustHelm("rollback", "locks", "1")
	s.wantRepaired()

	s.run = func(pod corev1.PodSpec) (string, error) {
		if len(s.live().set(t).Spec.Template.Spec.NodeSelector) > 0 {
			return refuseAll(pod)
		}
		return "", nil
	}
	// This server has no ready pods, so the rollback times out too, after it was applied.
	s.helmFails("release locks failed", s.upgrade(chartDir, unschedulable, "--atomic", "--timeout", "2s")...)
	s.wantRepaired()
}

// Helm 3 cannot roll back to an object that exists but is not in the refused revision, such as the last backup's Job.
func TestRefusedUpgradeRollsBack(t *testing.T) {
	t.Parallel()
	const backups = "backup: {enabled: true}"
	for _, installed := range []string{releasedChart(t, release03), chartDir} {
		s := newAPIServer(t)
		s.mustHelm(s.upgrade(installed, backups)...)
		s.run = refuseAll
		s.helmFails("unsafe change", s.upgrade(chartDir, backups, "--set", "image.tag=refused")...)
		s.mustHelm("rollback", "locks", "1", "--no-hooks")
	}
}

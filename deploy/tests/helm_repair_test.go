//go:build integration

package tests

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

// failRollout applies an upgrade whose pods do not become ready.
func (s *apiServer) failRollout(chart, values string) {
	s.t.Helper()
	before := s.live().set(s.t).Spec
	s.helmFails("UPGRADE FAILED", s.upgrade(chart, values, "--no-hooks", "--wait", "--timeout", "1ms")...)
	if reflect.DeepEqual(before, s.live().set(s.t).Spec) {
		s.t.Fatal("the failed upgrade was not applied")
	}
}

func refuseAll(corev1.PodSpec) (string, error) { return "unsafe change", errors.New("refused") }

// The chart cannot prevent that failure if the refused values drop an object. The README says to repeat the rollback.
func TestRepeatedRollbackFindsDroppedObject(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	s.mustHelm(s.upgrade(chartDir, "serviceAccount: {create: true}")...)
	s.run = refuseAll
	s.helmFails("unsafe change", s.upgrade(chartDir, "replicas: 3")...)
	_, _ = s.helm("rollback", "locks", "1") // fails in Helm 3 only
	s.mustHelm("rollback", "locks", "1")
}

// A data directory outside the volume is refused. One that 0.3's chart has applied can be removed, whether Helm
// took that upgrade for a failure or a success.
func TestWrongDataDirCanBeRemoved(t *testing.T) {
	t.Parallel()
	const wrong = "settings: {data-dir: /data}"
	for _, waited := range []bool{true, false} {
		s, released := newAPIServer(t), releasedChart(t, release03)
		s.mustHelm(s.upgrade(released, "")...)
		s.helmFails("not on the nodes' volume", s.upgrade(chartDir, wrong)...)
		if waited {
			s.failRollout(released, wrong)
		} else {
			s.mustHelm(s.upgrade(released, wrong)...)
		}
		for range 2 { // the second upgrade drops the variable with which the first has canceled the setting
			s.mustHelm(s.upgrade(chartDir, "replicas: 3")...)
			env := envMap(append(imageEnv(t), podEnv(t, s.live().set(t), "locks-holdfast-0")...))
			if dir := env["HOLDFAST_DATA_DIR"]; dir != "/var/lib/holdfast" {
				t.Errorf("with --wait=%v, the data directory becomes %q", waited, dir)
			}
		}
	}
}

// No guard refuses the return to the values that worked.
func TestChartAllowsGoingBack(t *testing.T) {
	t.Parallel()
	const recovered = "settings: {data-dir: /var/lib/holdfast/recovered}"
	for _, c := range []struct {
		good, bad string
		ready     int // pods that still have the good values
	}{
		{"", "settings: {data-dir: /data}", 2},
		{"", "settings: {data-dir: /var/lib/holdfast2}", 0},
		{"", "settings: {data-dir: /var/lib/holdfast/raft.db}", 2},
		{"", "settings: {data-dir: /var/lib/holdfast/}", 0},
		{"", "extraEnv: [{name: HOLDFAST_DATA_DIR, value: data}]", 0},
		{recovered, "settings: {data-dir: /data}", 2},
		{recovered, "", 0},
		{"", "clusterName: other", 2},
		{"clusterName: mine", "", 0},
		{"", "replicas: 1", 0},
		{"", "replicas: 1", 1},
		{"", "replicas: 5", 3},
		{"replicas: 1", "replicas: 3", 1},
	} {
		good, bad := helmRelease{values: c.good}.render(t), helmRelease{values: c.bad + "\ncheck: {enabled: false}"}.render(t)
		live := append(bad.objects, nodePods(good.set(t), c.ready)...)
		if _, err := (helmRelease{values: c.good, live: live}).template(t); err != nil {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestChartNotesNameUnreadyPods(t *testing.T) {
	t.Parallel()
	before := helmRelease{}.render(t)
	notes := helmRelease{live: append(before.objects, nodePods(before.set(t), 2)...)}.render(t).notes
	if strings.Count(before.notes+notes, "was not ready") != 1 || !strings.Contains(notes, "delete pod holdfast-2 ") {
		t.Errorf("want one warning, about holdfast-2:\n%s%s", before.notes, notes)
	}
}

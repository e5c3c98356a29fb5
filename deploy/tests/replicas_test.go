//go:build integration

package tests

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// reconcile does what the StatefulSet controller would do, given time. It returns the running pods that it has stopped,
// each of which may use its whole grace period.
func (s *apiServer) reconcile() (stopped []string) {
	set := s.live().set(s.t)
	start := int32(0)
	if set.Spec.Ordinals != nil {
		start = set.Spec.Ordinals.Start
	}
	var wanted []string
	for i := range *set.Spec.Replicas {
		wanted = append(wanted, fmt.Sprint(set.Name, "-", start+i))
	}

	for _, pod := range s.pods() {
		isOutdated := !reflect.DeepEqual(pod.Spec, set.Spec.Template.Spec)
		isRolled := isOutdated && set.Spec.UpdateStrategy.Type != appsv1.OnDeleteStatefulSetStrategyType
		if slices.Contains(wanted, pod.Name) && !isRolled {
			continue
		}
		s.mu.Lock()
		delete(s.objects, "/api/v1/namespaces/locks/pods/"+pod.Name)
		s.mu.Unlock()
		if isRunning(pod) {
			stopped = append(stopped, pod.Name)
		}
	}

	for _, name := range wanted {
		if slices.ContainsFunc(s.pods(), func(pod *corev1.Pod) bool { return pod.Name == name }) {
			continue
		}
		pod := &corev1.Pod{TypeMeta: metav1.TypeMeta{Kind: "Pod"}, ObjectMeta: *set.Spec.Template.ObjectMeta.DeepCopy(), Spec: set.Spec.Template.Spec}
		pod.Name = name
		pod.Labels[appsv1.StatefulSetPodNameLabel] = name
		s.store(pod)
	}
	return stopped
}

func (s *apiServer) pods() []*corev1.Pod { return allOf[*corev1.Pod](s.live().objects) }

func isRunning(pod *corev1.Pod) bool { return len(pod.Spec.SchedulingGates) == 0 }

// The controller acts after each of the commands in docs/replicas.md. It must stop only the leader, and that one last:
// a follower that it stops would keep the quorum for ten minutes. The commands are interrupted once, and repeated.
func TestReplicasStepsStopLeaderLast(t *testing.T) {
	t.Parallel()
	const leader = "locks-holdfast-1"
	s := newAPIServer(t)
	s.mustHelm(s.upgrade(chartDir, "", "--no-hooks")...)
	s.reconcile()
	want := s.live().set(t).Spec
	want.Replicas = new(int32(0))

	script := documented(t, "replicas.md", "### On Kubernetes", "```sh\n([^`]*)")[0]
	first := strings.Index(script, "kubectl")
	names := helmNames(t) + strings.Replace(script[:first], "leader=0", "leader=1", 1)
	commands := strings.Split(script[first:], "&&")
	for _, command := range slices.Concat(commands[:3], commands) {
		// A wait that is not over at once would never end, because nothing else acts here.
		if out, err := s.script(names + strings.TrimSpace(strings.ReplaceAll(command, "15m", "0"))); err != nil {
			t.Fatalf("%s: %v\n%s", command, err, out)
		}
		stopped := s.reconcile()
		isLeaderLast := slices.Equal(stopped, []string{leader}) && !slices.ContainsFunc(s.pods(), isRunning)
		if len(stopped) > 0 && !isLeaderLast {
			t.Fatalf("the controller stops %v after: %s", stopped, command)
		}
	}

	if got := s.live().set(t).Spec; !reflect.DeepEqual(got, want) {
		t.Errorf("the commands leave the StatefulSet as\n%+v, want\n%+v", got, want)
	}
}

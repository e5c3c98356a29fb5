//go:build integration && nightly

package tests

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-lock/holdfast/client"
)

// TestStatefulSetRecovers follows docs/manual-kubernetes-recovery.md after two of three volumes are lost. The pod in
// kubernetes/recover.yaml creates a new data directory from the third, and all nodes start at once.
// They must form one cluster that renews the lock, and grants no other during the pause that the pod has stored.
func TestStatefulSetRecovers(t *testing.T) {
	t.Parallel()
	pod := decode(t, []byte(read(t, "kubernetes/recover.yaml"))).(*corev1.Pod)
	set := render(t, "kubernetes/plain").set
	c, nodes := pod.Spec.Containers[0], set.Spec.Template.Spec.Containers[0]
	claim := pod.Spec.Volumes[0].PersistentVolumeClaim.ClaimName
	if want := set.Spec.VolumeClaimTemplates[0].Name + "-" + set.Name + "-0"; claim != want || pod.Namespace != set.Namespace || c.VolumeMounts[0].MountPath != nodes.VolumeMounts[0].MountPath {
		t.Errorf("the pod mounts volume %s in namespace %s, want a node's volume such as %s", claim, pod.Namespace, want)
	}

	s := newPodSet(t, set)
	s.env = relaxedTimeouts
	s.scale(3)
	ctx := context.Background()
	cl, err := client.Open(ctx, s.endpoints(), client.WithDialer(s.dial))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	lock, err := cl.Acquire(ctx, "held", client.WithLease(4*time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	const survivor = 2
	eventually(t, func() error { // a quorum has the grant, but it need not include the survivor
		if s.status(survivor).AppliedIndex < s.awaitLeader(s.size, s.hosts()...).AppliedIndex {
			return errors.New("the survivor is behind the leader")
		}
		return nil
	})
	s.remove(0, 1, 2)
	for i := range survivor {
		docker(t, "volume", "rm", s.volume(i))
	}
	mount := s.volume(survivor) + ":" + c.VolumeMounts[0].MountPath
	docker(t, append([]string{"run", "--rm", "--volume", mount, s.image}, c.Args...)...)

	s.env = slices.Clone(relaxedTimeouts)
	for _, variable := range recoveryEnv(t, survivorHeading) {
		s.env = append(s.env, variable.Name+"="+variable.Value)
	}
	for i := range s.size {
		s.create(i)
	}
	s.awaitHealthy()
	renewLock(t, lock, "after recovery")
	_, err = cl.Acquire(ctx, "lost")
	if !errors.Is(err, client.ErrBusy) {
		t.Errorf("acquire during the pause: got %v, want %v", err, client.ErrBusy)
	}
}

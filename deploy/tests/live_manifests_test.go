//go:build integration && nightly && kubernetes

package tests

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// TestLiveManifestsWithTLS installs kubernetes/tls, and runs the backup job and the operator's commands. "make
// test-kubernetes" runs it.
func TestLiveManifestsWithTLS(t *testing.T) {
	confined := t.Run("confine", checkConfine)
	if !confined {
		return
	}
	r := newLiveRelease(t, newLiveCluster(t))
	r.step("install with TLS", installManifestsWithTLS)
	r.step("take a backup", func(r *liveRelease) { takeBackup(r) })
	r.step("run commands in each pod", func(r *liveRelease) {
		r.run(`for pod in $name-0 $name-1 $name-2; do
			kubectl -n $ns exec $pod -- /holdfast acquire $pod --lease 1h
			kubectl -n $ns exec $pod -- /holdfast locks | grep $pod
			kubectl -n $ns exec $pod -- /holdfast snapshot save /dev/shm/backup.tar
			kubectl -n $ns exec $pod -- /holdfast break $pod --now
		done`)
	})
	r.step("list locks from a laptop", func(r *liveRelease) {
		r.run(`kubectl -n $ns exec $name-0 -- /holdfast acquire forwarded --lease 1h
			deploy/kubernetes/port-forward $ns $name >forwards &
			for try in $(seq 60); do grep -q HOLDFAST_CLUSTER_NAME forwards && break; sleep 1; done
			eval "$(grep ^export forwards)"
			holdfast status --wait 1m --expect-voters 3
			holdfast locks | grep forwarded`)
	})
}

// installManifestsWithTLS follows the steps in kubernetes/tls/kustomization.yaml.
func installManifestsWithTLS(r *liveRelease) {
	configureManifests(r)
	r.names = r.edit(r.names, "kubernetes/plain", "kubernetes/tls")
	header := regexp.MustCompile(`(?s)#   hosts=.*kubectl apply -f -`).FindString(read(r.t, "kubernetes/tls/kustomization.yaml"))
	steps := r.edit(header, "#   ", "", "-n holdfast", "-n locks", "create namespace holdfast", "create namespace $ns")
	r.run(regexp.MustCompile(`\.holdfast([,.'])`).ReplaceAllString(steps, ".'$$ns'$1")) // the names are in single quotes
	r.run("apply")
	initManifests(r)
	r.checkCluster()
}

// installManifests installs kubernetes/plain and its backups, in the namespace that a release would have.
func installManifests(r *liveRelease) {
	configureManifests(r)
	r.run("apply")
	initManifests(r)
	r.checkCluster()
}

// initManifests forms the cluster with the manual's command.
func initManifests(r *liveRelease) {
	command := regexp.MustCompile(`until .* init;.*`).FindString(r.commands(installPage, "## Install with the manifests"))
	r.run(r.edit(command, "-n holdfast", "-n locks"))
}

// configureManifests fits the checkout's manifests to the test's namespace, image and machine.
func configureManifests(r *liveRelease) {
	r.manifests = true
	r.names = r.edit(r.scripts("kubernetes.md", namesHeading)[1], "ns=holdfast", "ns=locks")

	customize := func(file string, edits ...string) {
		r.write("deploy/kubernetes/"+file, r.edit(read(r.t, "kubernetes/"+file), edits...))
	}
	_, tag, _ := strings.Cut(r.image, ":")
	class := "holdfast-locks." + r.prefix + "locks"
	common := []string{"namespace: holdfast", "namespace: locks", "newTag: latest", "newTag: " + tag}
	customize("backup/kustomization.yaml", common...)
	customize("plain/kustomization.yaml", append(common, "value: holdfast", "value: "+class)...)
	customize("plain/namespace.yaml", "name: holdfast", "name: "+r.prefix+"locks")
	customize("plain/priorityclass.yaml", "name: holdfast", "name: "+class)
	r.editPods(func(pod *corev1.PodSpec) { // for one machine
		pod.Affinity = nil
		pod.Containers[0].Resources = corev1.ResourceRequirements{}
	})
}

// editPods changes base/statefulset.yaml in the checkout.
func (r *liveRelease) editPods(edit func(*corev1.PodSpec)) {
	const file = "deploy/kubernetes/base/statefulset.yaml"
	set := decode(r.t, []byte(read(r.t, filepath.Join(r.dir, file)))).(*appsv1.StatefulSet)
	edit(&set.Spec.Template.Spec)
	text, err := yaml.Marshal(set)
	if err != nil {
		r.t.Fatal(err)
	}
	r.write(file, string(text))
}

// placeEnv puts a variable after another in base/statefulset.yaml.
func (r *liveRelease) placeEnv(variable corev1.EnvVar, after string) {
	r.editPods(func(pod *corev1.PodSpec) {
		node := &pod.Containers[0]
		node.Env = slices.DeleteFunc(node.Env, func(old corev1.EnvVar) bool { return old.Name == variable.Name })
		i := slices.IndexFunc(node.Env, func(other corev1.EnvVar) bool { return other.Name == after })
		node.Env = slices.Insert(node.Env, i+1, variable)
	})
}

// setEnv adds or replaces variables in base/statefulset.yaml.
func (r *liveRelease) setEnv(env ...corev1.EnvVar) {
	r.editPods(func(pod *corev1.PodSpec) {
		node := &pod.Containers[0]
		for _, variable := range env {
			node.Env = slices.DeleteFunc(node.Env, func(old corev1.EnvVar) bool { return old.Name == variable.Name })
			node.Env = append(node.Env, variable)
		}
	})
}

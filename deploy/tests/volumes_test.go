//go:build integration

package tests

import (
	"io/fs"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// No reconciler deletes an object that holds data, or finds a claim template out of sync.
func TestVolumesUnderReconcilers(t *testing.T) {
	t.Parallel()
	sources := map[string][]runtime.Object{"the chart": helmRelease{values: "backup: {enabled: true}"}.render(t).objects}
	overlays, _ := filepath.Glob("kubernetes/*/kustomization.yaml")
	for _, file := range overlays {
		sources[file] = objects(t, filepath.Dir(file))
	}
	for source, list := range sources {
		for _, obj := range list {
			switch obj := obj.(type) {
			case *corev1.Namespace, *corev1.PersistentVolumeClaim:
				for key, want := range map[string]string{
					"argocd.argoproj.io/sync-options":   "Prune=false,Delete=false",
					"kustomize.toolkit.fluxcd.io/prune": "disabled",
				} {
					if obj.(metav1.Object).GetAnnotations()[key] != want {
						t.Errorf("%s: the %s lacks the annotation %s: %s", source, kindOf(obj), key, want)
					}
				}
			case *appsv1.StatefulSet:
				for _, claim := range obj.Spec.VolumeClaimTemplates {
					if claim.TypeMeta != claimType {
						t.Errorf("%s: the claim template %s lacks its apiVersion or kind", source, claim.Name)
					}
				}
			}
		}
	}
}

// volumeDeletion matches a command or a sentence that removes a volume or its claim.
var volumeDeletion = regexp.MustCompile(
	`(?i)\bdelete (pvc?|persistentvolume\w*|ns|namespace|([\w']+ ){0,3}(claim|volume)s?)\b|volume rm|down (-v|--vol)`)

// Only the manual's scripts remove a claim, and they keep its volume.
func TestNoAdviceErasesAVolume(t *testing.T) {
	t.Parallel()
	files, _ := filepath.Glob("../docs/*.md")
	references, _ := filepath.Glob("../docs/reference/*.md")
	files = append(files, references...)
	for _, dir := range []string{"compose", "helm", "kubernetes"} {
		err := filepath.WalkDir(dir, func(file string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() {
				files = append(files, file)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	scripts := regexp.MustCompile("```sh\n([^`]*)")
	for _, file := range files {
		text := read(t, file)
		for _, advice := range volumeDeletion.FindAllString(scripts.ReplaceAllString(text, ""), -1) {
			t.Errorf(`%s says %q: refer to "Set a volume aside" in docs/kubernetes.md instead`, file, advice)
		}
		for _, script := range scripts.FindAllStringSubmatch(text, -1) {
			if volumeDeletion.MatchString(script[1]) {
				checkVolumeIsKept(t, strings.ReplaceAll(script[1], "NUMBERS", "0"))
			}
		}
	}
}

// checkVolumeIsKept requires that a script checks or stops the other nodes and retains the volume before it deletes a
// claim. A failure of any of those commands must prevent the deletion.
func checkVolumeIsKept(t *testing.T, script string) {
	before, after, _ := strings.Cut(kubectlCalls(t, script, 0), "-n locks delete pvc ")
	claim := regexp.MustCompile(`^\S*`).FindString(after)
	safe := regexp.MustCompile(`(?s)(--ready|--expect-voters|--replicas=0).*"Retain"}} volume-of-` + claim + "\n")
	if volumeDeletion.MatchString(before) || !safe.MatchString(before) {
		t.Errorf("the script does not check the other nodes and retain the volume:\n%s", script)
	}
	for i, call := range slices.Collect(strings.Lines(before)) {
		if volumeDeletion.MatchString(kubectlCalls(t, script, i+1)) {
			t.Errorf("the script deletes the claim although %q has failed:\n%s", call, script)
		}
	}
}

// A running node outlives the forced deletion of its pod, and keeps the new nodes from forming a cluster.
func TestStopForcesOnlyPodsOfLostMachines(t *testing.T) {
	t.Parallel()
	calls := kubectlCalls(t, documented(t, recoveryPage, stopHeading, "```sh\n([^`]*)")[0], 0)
	got := regexp.MustCompile(`.*(--force|--for=delete|pvc).*`).FindAllString(calls, -1)
	want := []string{
		"-n locks delete pod -l app=holdfast --field-selector=spec.nodeName=lost --force",
		"-n locks delete pod -l app=holdfast --field-selector=spec.nodeName=lost-and-cordoned --force",
		"-n locks wait --timeout=2m --for=delete pod -l app=holdfast",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Only its pod keeps the volume of a deleted claim from being erased.
func TestStopRetainsTheVolumesOfDeletedClaims(t *testing.T) {
	t.Parallel()
	script := documented(t, recoveryPage, stopHeading, "```sh\n([^`]*)")[0]
	const retain = `patch pv -p {"spec": {"persistentVolumeReclaimPolicy": "Retain"}} terminating-1 terminating-2` + "\n"
	if calls := kubectlCalls(t, script, 1); calls != retain {
		t.Errorf("if its first change fails, the script runs:\n%swant only:\n%s", calls, retain)
	}
}

func TestOnlyListedVolumesAreSetAside(t *testing.T) {
	t.Parallel()
	script := documented(t, recoveryPage, setAsideHeading, "```sh\n([^`]*)")[0]
	for list, want := range map[string][]string{
		"NUMBERS":    nil,
		"":           nil,
		"1,2":        nil,
		"holdfast-1": nil,
		"1 2":        {"data-holdfast-1", "volume-of-data-holdfast-1", "data-holdfast-2", "volume-of-data-holdfast-2"},
	} {
		calls := kubectlCalls(t, strings.ReplaceAll(script, "NUMBERS", list), 0)
		got := regexp.MustCompile(`\S*data-\S*`).FindAllString(calls, -1)
		if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
			t.Errorf("with the list %q, the script changes %q, want %q", list, got, want)
		}
	}
}

// kubectlCalls runs a script as a terminal does, without "set -e", and returns the arguments of each call of kubectl other
// than "get". The call with the given number fails, counted from 1. The only real program that the script can run is awk.
func kubectlCalls(t *testing.T, script string, failing int) string {
	const stub = `PATH=/nonexistent ns=locks name=holdfast nodes=app=holdfast awk=$1 failing=$2 calls=$3
		: >"$calls"
		awk() { "$awk" "$@"; }
		grep() { :; }
		kubectl() {
			case $* in
			'get nodes') printf '%s %s\n' NAME STATUS healthy Ready cordoned Ready,SchedulingDisabled \
				lost NotReady lost-and-cordoned NotReady,SchedulingDisabled ;;
			*deletionTimestamp*) echo terminating-1 terminating-2 ;;
			'-n locks get '*) echo "volume-of-$5" ;;
			*) echo "$*" >>"$calls"; awk "END { exit NR == $failing }" "$calls" ;;
			esac
		}
		`
	awk, err := exec.LookPath("awk")
	if err != nil {
		t.Fatal(err)
	}
	calls := filepath.Join(t.TempDir(), "calls")
	_ = exec.Command("sh", "-c", stub+script, "sh", awk, strconv.Itoa(failing), calls).Run() // the script may fail
	return read(t, calls)
}

package tests

import (
	"fmt"
	"io/fs"
	"os/exec"
	"path/filepath"
	"regexp"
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
				checkVolumeIsKept(t, script[1])
			}
		}
	}
}

// checkVolumeIsKept runs a script as a terminal does, without "set -e". Before it deletes a claim, it must check or
// stop the other nodes and retain the volume, and a failure of any of those commands must prevent the deletion.
func checkVolumeIsKept(t *testing.T, script string) {
	// run returns the calls of kubectl, of which the given one fails. No real program is on the path.
	run := func(failing int) string {
		const stub = `PATH=/nonexistent n=0 ns=locks name=holdfast nodes=app=holdfast
			grep() { :; }
			kubectl() { if [ "$3" = get ]; then echo "volume-of-$5"; else echo "$*"; [ $((n += 1)) != %d ]; fi; }
			`
		out, _ := exec.Command("sh", "-c", fmt.Sprintf(stub, failing)+script).CombinedOutput()
		return string(out)
	}
	before, after, _ := strings.Cut(run(0), "delete pvc ")
	claim := regexp.MustCompile(`^\S*`).FindString(after)
	safe := regexp.MustCompile(`(?s)(--ready|--expect-voters|--replicas=0).*"Retain"}} volume-of-` + claim + "\n")
	if !safe.MatchString(before) {
		t.Errorf("the script does not check the other nodes and retain the volume:\n%s", script)
	}
	for i := range strings.Count(before, "\n") {
		if volumeDeletion.MatchString(run(i + 1)) {
			t.Errorf("the script deletes the claim although command %d has failed:\n%s", i+1, script)
		}
	}
}

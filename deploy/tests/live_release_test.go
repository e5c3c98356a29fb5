//go:build integration && nightly && kubernetes

package tests

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

const chartPage = chartDir + "/README.md"

// liveRelease is the manual's release "locks" on a real Kubernetes. Scripts and files name the manual's namespaces,
// "locks" and "billing", and it replaces those with its own.
type liveRelease struct {
	*liveCluster
	t      *testing.T
	prefix string // of its namespaces
	dir    string // the operator's checkout
	values string // the contents of locks.yaml
	names  string // the commands of "Set the names", which precede every script

	manifests bool // the manifests take the place of the chart
}

func newLiveRelease(t *testing.T, c *liveCluster) *liveRelease {
	prefix := "holdfast-test-" + strings.ToLower(rand.Text()[:6]) + "-"
	r := &liveRelease{liveCluster: c, t: t, prefix: prefix, dir: t.TempDir()}
	r.names = helmNames(t)
	for _, dir := range []string{chartDir, "kubernetes"} {
		if err := os.CopyFS(filepath.Join(r.dir, "deploy", dir), os.DirFS(dir)); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() {
		if t.Failed() {
			_, _ = r.try(`set +e
				kubectl -n locks get pods,jobs,pvc -o wide
				kubectl -n locks events --types=Warning
				kubectl -n locks logs -l app.kubernetes.io/name --prefix --tail=30`)
		}
		// The procedures retain volumes, which would outlive the namespace.
		r.run(fmt.Sprintf(`for volume in $(kubectl get pv \
				-o jsonpath='{.items[?(@.spec.claimRef.namespace=="%slocks")].metadata.name}'); do
			kubectl patch pv $volume -p '{"spec": {"persistentVolumeReclaimPolicy": "Delete"}}'
		done`, prefix))
		r.run(fmt.Sprintf("kubectl delete --ignore-not-found --wait=false "+
			"namespace/%slocks namespace/%[1]sbilling priorityclass/holdfast-locks.%[1]slocks", prefix))
	})
	r.run("kubectl create namespace " + prefix + "billing")
	r.set(regexp.MustCompile("antiAffinity: soft\n[^`]*").FindString(read(t, installPage))) // for one machine
	r.set("backup: {enabled: true}")
	return r
}

// namespaceStart matches what precedes the name of a namespace, and the name's first letter.
var namespaceStart = regexp.MustCompile(
	`((?:\B-n[ =]|--namespace[ =]|\bns=|namespace: )["']?|/namespaces/|recover-pods |-peers\.|NAME=locks\.)([a-z])`)

// confine prefixes the namespaces in a text. Every command must name its own in a form that namespaceStart matches.
func (r *liveRelease) confine(text string) string {
	return namespaceStart.ReplaceAllString(text, "${1}"+r.prefix+"${2}")
}

// checkConfine needs no cluster. A form that confine misses would reach a namespace that the test does not own.
func checkConfine(t *testing.T) {
	r := &liveRelease{prefix: "@"}
	for _, want := range []string{
		"kubectl -n @locks get pods",
		"kubectl -n=@locks get pods",
		"kubectl -n '@locks' get pods",
		"kubectl get pods \\\n\t-n @locks",
		"kubectl --namespace @locks get pods",
		"kubectl --namespace=@locks get pods",
		`checks="-n @locks -l app=locks"`,
		"ns=@locks dns=locks; kubectl -n $ns get pods",
		"helm install --create-namespace locks chart-n locks",
		`namespace: "@billing"`,
		"holdfast recover-pods @locks/locks-holdfast",
		"/api/v1/namespaces/@locks/pods",
		"HOLDFAST_CLUSTER_NAME=locks.@locks HOLDFAST_ENDPOINTS=locks-holdfast-peers.@locks.svc:7420",
	} {
		got := r.confine(strings.ReplaceAll(want, r.prefix, ""))
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// edit replaces pairs of old and new text, as a reader fills in an example.
func (r *liveRelease) edit(text string, pairs ...string) string {
	r.t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if !strings.Contains(text, pairs[i]) {
			r.t.Fatalf("no %q in:\n%s", pairs[i], text)
		}
		text = strings.ReplaceAll(text, pairs[i], pairs[i+1])
	}
	return text
}

// commands returns the first commands under a heading of the manual, with edits.
func (r *liveRelease) commands(page, heading string, edits ...string) string {
	r.t.Helper()
	return r.edit(example(r.t, page, heading, "sh"), edits...)
}

// scripts returns all blocks of commands under a heading of a page in docs.
func (r *liveRelease) scripts(page, heading string) []string {
	r.t.Helper()
	return documented(r.t, page, heading, "```sh\n([^`]*)")
}

func (r *liveRelease) write(name, text string) {
	r.t.Helper()
	if err := os.WriteFile(filepath.Join(r.dir, name), []byte(r.confine(text)), 0o600); err != nil {
		r.t.Fatal(err)
	}
}

// set merges values into locks.yaml.
func (r *liveRelease) set(values string) {
	r.values = mergeValues(r.t, values, r.values)
	r.write("locks.yaml", r.values)
}

func (r *liveRelease) setImage(image string) {
	repository, tag, _ := strings.Cut(image, ":")
	r.set(fmt.Sprintf("image: {repository: %s, tag: %q}", repository, tag))
}

// try runs a script in the checkout, and logs it with its output.
func (r *liveRelease) try(script string) (string, error) {
	r.t.Helper()
	script = r.confine(script)
	out, err := r.shell(r.t, r.dir, r.confine(r.names)+script)
	r.t.Logf("$ %s\n%s", strings.TrimSpace(script), out)
	return out, err
}

func (r *liveRelease) run(script string) string {
	r.t.Helper()
	out, err := r.try(script)
	if err != nil {
		r.t.Fatal(err)
	}
	return out
}

// fails runs a script that must fail and print want.
func (r *liveRelease) fails(script, want string) {
	r.t.Helper()
	out, err := r.try(script)
	if err == nil || !strings.Contains(out, want) {
		r.t.Fatalf("got %v, want a failure with %q", err, want)
	}
}

// await repeats a script until its output matches a pattern, and returns that output.
func (r *liveRelease) await(script, pattern string) (out string) {
	r.t.Helper()
	eventually(r.t, func() error {
		out, _ = r.shell(r.t, r.dir, r.confine(r.names+script))
		if !regexp.MustCompile(pattern).MatchString(out) {
			return fmt.Errorf("%s: want %q, got:\n%s", script, pattern, out)
		}
		return nil
	})
	return out
}

// overwrite runs a script with an upgrade or rollback after a change by kubectl, as "Conflicts in Helm 4" describes.
func (r *liveRelease) overwrite(script string) {
	r.t.Helper()
	out, err := r.try(script)
	if strings.Contains(out, "conflict occurred while applying object") {
		_, err = r.try(regexp.MustCompile("(upgrade|rollback) locks|^apply").ReplaceAllString(script, "$0 --force-conflicts"))
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *liveRelease) checkCluster() {
	r.t.Helper()
	r.run(r.commands(kubernetesPage, "## Check the cluster"))
}

// step runs a part of a test, and notes how long it took.
func (r *liveRelease) step(name string, run func(*liveRelease)) {
	start := time.Now()
	r.t.Log("step:", name)
	run(r)
	note("%s: %s: %v", r.t.Name(), name, time.Since(start).Round(time.Second))
}

// whileHeld is step, and requires that the scheduler keeps its token and that its program runs without a break.
func (r *liveRelease) whileHeld(name string, run func(*liveRelease)) {
	before := r.scheduler()
	r.step(name, run)
	after := r.scheduler()
	if after != before {
		r.t.Fatalf("%s has interrupted the job: %s became %s", name, before, after)
	}
	r.t.Log("still held:", after)
}

// scheduler waits until a scheduler runs, and returns its token and the starts and stops of all replicas' programs.
func (r *liveRelease) scheduler() string {
	r.t.Helper()
	out := r.await(`kubectl -n billing exec deployment/scheduler -- holdfast query billing/scheduler -o json
		kubectl -n billing logs -l app.kubernetes.io/name=scheduler --tail=-1`, `(?s)"token".*job started`)
	return fmt.Sprint(regexp.MustCompile(`"token": ?"?\d+|job \w+ \d+`).FindAllString(out, -1))
}

//go:build integration && nightly

package tests

import (
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-lock/holdfast/client"
)

// application runs the pods of kubernetes/application beside a secured release.
type application struct {
	*helmCluster
	dir      string // in which the manual's commands have run
	tag      string // of its image
	env      map[string]string
	replicas []string // the Deployment's containers, including those that have stopped
}

// newApplication follows the manual up to "kubectl apply".
func newApplication(t *testing.T) *application {
	image := applicationImage(t)
	release := helmRelease{name: "locks", namespace: "locks", values: example(t, applicationPage, credentialsHeading, "yaml")}
	a := &application{helmCluster: newHelmCluster(t, release), dir: t.TempDir(), tag: image}
	a.env = oneOf[*corev1.ConfigMap](t, objects(t, applicationDir)).Data
	a.issueCertificates()

	// This kubectl prints the CA, whatever it is asked to get.
	ca := base64.StdEncoding.EncodeToString(a.secrets["locks-holdfast-nodes"]["ca.crt"])
	out, err := a.shell(`holdfast() { "$0" "$@"; }; kubectl() { [ "$3" != get ] || echo ` + ca + "; }\n" + example(t, applicationPage, credentialsHeading, "sh"))
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	checkSample(t, applicationPage, credentialsHeading, out)
	a.secrets["holdfast-client"] = map[string][]byte{"ca.crt": []byte(read(t, a.dir+"/ca.crt")), "secret": []byte(read(t, a.dir+"/secret"))}
	release.values = strings.NewReplacer(
		"sha256:HASH", regexp.MustCompile(`sha256:\w+`).FindString(out),
		"settings: {", "settings: {ready-delay: 0s, heartbeat-timeout: 1s, ", // with relaxedTimeout, a failover could outlast the lease
	).Replace(release.values)
	a.out = release.render(t)
	for _, s := range allOf[*corev1.Secret](slices.Concat(a.out.objects, a.out.hooks)) {
		a.secrets[s.Name] = s.Data
	}
	a.start(0, 1, 2)
	a.awaitReady(3)
	return a
}

// applicationImage builds the example's Dockerfile on an image that has nothing but the programs.
func applicationImage(t *testing.T) string {
	holdfast, dir := needImage(t), t.TempDir()
	build := exec.Command("go", "build", "-o", dir+"/job", "./tests/internal/job")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	const dockerfile = "FROM scratch\nCOPY job /app/scheduler\nCOPY job /app/invoices\nCOPY job /app/report\n"
	if err := os.WriteFile(dir+"/Dockerfile", []byte(dockerfile), 0o600); err != nil {
		t.Fatal(err)
	}
	base, tag := holdfast+"-programs", holdfast+"-application"
	docker(t, "build", "-t", base, dir)
	t.Cleanup(func() { docker(t, "rmi", "-f", tag, base) })
	docker(t, "build", "-t", tag, "--build-arg", "HOLDFAST_IMAGE="+holdfast, "--build-arg", "APPLICATION_IMAGE="+base, applicationDir)
	return tag
}

func (a *application) shell(script string) (string, error) {
	cmd := exec.Command("sh", "-ec", script, program(a.t))
	cmd.Dir = a.dir
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// startPod returns the name of the pod's container.
func (a *application) startPod(name string, pod corev1.PodSpec, options ...string) string {
	args := slices.Concat([]string{"run", "-d", "--name", a.prefix + name}, options, a.options(pod))
	if len(pod.Containers[0].EnvFrom) > 0 {
		for variable, value := range a.env {
			args = append(args, "--env", variable+"="+value)
		}
	}
	for _, variable := range pod.Containers[0].Env {
		args = append(args, "--env", variable.Name+"="+variable.Value)
	}
	docker(a.t, slices.Concat(args, []string{a.tag}, pod.Containers[0].Command, pod.Containers[0].Args)...)
	return a.prefix + name
}

func (a *application) addReplica(pod corev1.PodSpec) {
	a.replicas = append(a.replicas, a.startPod(fmt.Sprint("scheduler-", len(a.replicas)), pod, "--restart", "always"))
}

// awaitWaiters waits until the Deployment's key has that many waiters.
func (a *application) awaitWaiters(n int) {
	eventually(a.t, func() error {
		out, err := tryDocker("exec", a.replicas[len(a.replicas)-1], "holdfast", "query", "billing/scheduler", "-o", "json")
		if !regexp.MustCompile(fmt.Sprintf(`"waiters": ?%d\b`, n)).MatchString(out) {
			return fmt.Errorf("want %d waiters: %s %v", n, out, err)
		}
		return nil
	})
}

// checkReadiness requires that a waiter is ready, and that a misconfigured one would stall a rollout.
func (a *application) checkReadiness(waiter string, c corev1.Container) {
	probe := c.ReadinessProbe.Exec.Command
	docker(a.t, append([]string{"exec", waiter}, probe...)...)
	for mistake, command := range map[string][]string{
		"HOLDFAST_ENDPOINTS=127.0.0.1:1": probe,
		"HOLDFAST_CLUSTER_NAME=other":    probe,
		"HOLDFAST_SECRET_FILE=":          slices.Concat(c.Command, c.Args), // anyone may ping, so the replica must exit
	} {
		_, err := tryDocker(append([]string{"exec", "--env", mistake, waiter}, command...)...)
		if err == nil {
			a.t.Errorf("%v succeeds with %s", command, mistake)
		}
	}
}

// jobEvent is the start or the stop of a program under the lock.
type jobEvent struct {
	started bool
	at      time.Time
}

// awaitEvents waits until the containers have printed n events, and requires that their programs ran one at a time.
func (a *application) awaitEvents(n int, containers ...string) (events []jobEvent) {
	a.t.Helper()
	eventually(a.t, func() error {
		events = nil
		for _, container := range containers {
			for _, m := range regexp.MustCompile(`job (\w+) (\d+)`).FindAllStringSubmatch(docker(a.t, "logs", container), -1) {
				nanoseconds, _ := strconv.ParseInt(m[2], 10, 64)
				events = append(events, jobEvent{m[1] == "started", time.Unix(0, nanoseconds)})
			}
		}
		if len(events) != n {
			return fmt.Errorf("want %d events, got %v", n, events)
		}
		return nil
	})
	slices.SortFunc(events, func(a, b jobEvent) int { return a.at.Compare(b.at) })
	for i, event := range events {
		if event.started != (i%2 == 0) {
			a.t.Fatalf("two programs overlap: %v", events)
		}
	}
	return events
}

// curl requests a path of a node's HTTP API without a certificate, and returns the status code.
func (a *application) curl(i int, path, options string) string {
	host := a.pod(i) + ".locks-holdfast-peers.locks.svc:7423"
	code, _ := a.shell(fmt.Sprintf("curl -s -m 30 --noproxy '*' -o /dev/null -w '%%{http_code}' --cacert ca.crt --resolve %s:%s %s 'https://%[1]s%[4]s'",
		host, a.fleet.ips[a.pod(i)], options, path))
	return code
}

// leaderAmong waits until one of the nodes answers an HTTP request that has only the secret.
func (a *application) leaderAmong(nodes ...int) (leader int) {
	eventually(a.t, func() error {
		var codes []string
		for _, leader = range nodes {
			code := a.curl(leader, "/v1/holders?key=billing/x", `-H "Authorization: Bearer $(cat secret)"`)
			if code == "200" {
				return nil
			}
			codes = append(codes, code)
		}
		return fmt.Errorf("the nodes answer with %v", codes)
	})
	return leader
}

// TestApplication takes the example through a rolling update, a crash of the leader and an outage of 20 s.
func TestApplication(t *testing.T) {
	t.Parallel()
	a := newApplication(t)
	manifests := objects(t, applicationDir)
	replica := oneOf[*appsv1.Deployment](t, manifests).Spec.Template.Spec
	job := oneOf[*batchv1.CronJob](t, manifests).Spec.JobTemplate.Spec

	a.addReplica(replica)
	a.awaitEvents(1, a.replicas...)
	a.addReplica(replica)
	a.addReplica(replica)
	a.awaitWaiters(2)
	checkSample(t, applicationPage, deployHeading, docker(t, "exec", a.replicas[0], "holdfast", "query", "billing/scheduler"))
	a.checkReadiness(a.replicas[2], replica.Containers[0])
	docker(t, "stop", a.replicas[0])
	events := a.awaitEvents(3, a.replicas...)
	if logs := docker(t, "logs", a.replicas[0]); !strings.Contains(logs, "the task has finished") {
		t.Errorf("the program could not drain its child:\n%s", logs)
	}
	gap := events[2].at.Sub(events[1].at)
	note("%s: the successor started %v after the program had stopped", t.Name(), gap.Round(time.Millisecond))
	if gap > client.DefaultLease/2 {
		t.Errorf("the successor waited for %v: the lock was not released", gap)
	}

	first := a.leaderAmong(0, 1, 2)
	if code := a.curl(first, "/v1/holders?key=billing/x", ""); code != "401" {
		t.Errorf("a request without a certificate or a secret got %s", code)
	}
	docker(t, "rm", "-f", a.prefix+a.pod(first))
	second := a.leaderAmong((first+1)%3, (first+2)%3)
	a.awaitWaiters(1)
	a.awaitEvents(3, a.replicas...)

	docker(t, "rm", "-f", a.prefix+a.pod(second))
	recovery := time.After(20 * time.Second)
	failed := a.startPod("invoices-failed", job.Template.Spec)
	retried := itoa(job.PodFailurePolicy.Rules[0].OnExitCodes.Values[0])
	if code := docker(t, "wait", failed); code != retried {
		t.Errorf("in the outage, the Job's pod exits with %s, but only %s is retried", code, retried)
	}
	a.awaitEvents(0, failed)
	a.awaitEvents(4, a.replicas...)
	<-recovery
	a.start(first, second)
	a.awaitEvents(5, a.replicas...)
	if logs := a.succeed("logs", a.replicas[1]) + a.succeed("logs", a.replicas[2]); !strings.Contains(logs, "the lock was lost") {
		t.Errorf("no replica has reported the outage:\n%s", logs)
	}

	a.checkRunsOnce(job.Template.Spec)

	manifest := example(t, "../docs/scheduled-jobs.md", "## Kubernetes", "yaml")
	once := decode(t, []byte(manifest)).(*batchv1.CronJob).Spec.JobTemplate.Spec
	if once.PodFailurePolicy != nil || *once.BackoffLimit == 0 {
		t.Error("the CronJob with --once must retry every pod that fails or is deleted")
	}
	a.checkRunsOnce(once.Template.Spec)
}

// checkRunsOnce starts three copies of a Job's pod. All must succeed, and only one may run the program.
func (a *application) checkRunsOnce(pod corev1.PodSpec) {
	var duplicates []string
	for i := range 3 {
		duplicates = append(duplicates, a.startPod(fmt.Sprint(pod.Containers[0].Name, "-", i), pod))
	}
	if codes := docker(a.t, append([]string{"wait"}, duplicates...)...); codes != "0\n0\n0" {
		a.t.Errorf("the Jobs exit with %q", codes)
	}
	a.awaitEvents(2, duplicates...)
}

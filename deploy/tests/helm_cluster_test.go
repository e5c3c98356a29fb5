//go:build integration

package tests

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	certsv1 "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	corev1 "k8s.io/api/core/v1"
)

// helmCluster runs a release's pods as containers. They get the rendered environment and no other.
type helmCluster struct {
	t       *testing.T
	out     chartOutput
	secrets map[string]map[string][]byte // the contents of each Secret
	prefix  string
	image   string
	fleet   fleet
}

func newHelmCluster(t *testing.T, r helmRelease) *helmCluster {
	t.Helper()
	c := &helmCluster{t: t, out: r.render(t), image: needImage(t), secrets: map[string]map[string][]byte{}}
	c.fleet = fleet{t: t, ips: map[string]string{}}
	c.prefix = fmt.Sprintf("holdfast-test-%d-%s-", os.Getpid(), strings.ReplaceAll(t.Name(), "/", "-"))
	for _, s := range allOf[*corev1.Secret](slices.Concat(c.out.objects, c.out.hooks)) {
		c.secrets[s.Name] = s.Data
	}
	docker(t, "network", "create", c.prefix+"net")
	cleanUpContainers(t, func() {
		for _, id := range strings.Fields(docker(t, "ps", "-aq", "--filter", "name="+c.prefix)) {
			if t.Failed() {
				out, _ := exec.Command("docker", "logs", "--tail", "20", id).CombinedOutput()
				t.Logf("%s", out)
			}
			docker(t, "rm", "-f", "-v", id)
		}
		for _, name := range strings.Fields(docker(t, "volume", "ls", "-q", "--filter", "name="+c.prefix)) {
			docker(t, "volume", "rm", name)
		}
		docker(t, "network", "rm", c.prefix+"net")
	})
	return c
}

func (c *helmCluster) pod(i int) string { return fmt.Sprint(c.out.set(c.t).Name, "-", i) }

// options returns the options of "docker run" for a pod's user, limits and Secrets.
func (c *helmCluster) options(pod corev1.PodSpec) []string {
	c.t.Helper()
	container := pod.Containers[0]
	args := []string{
		"--network", c.prefix + "net", "--dns", "127.0.0.1", "--read-only", "--cap-drop", "ALL", "--no-healthcheck",
		"--user", fmt.Sprintf("%d:%d", *pod.SecurityContext.RunAsUser, *pod.SecurityContext.RunAsGroup),
		"--memory", fmt.Sprint(container.Resources.Limits.Memory().Value()),
	}
	for _, m := range container.VolumeMounts {
		i := slices.IndexFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == m.Name })
		switch {
		case i < 0: // the data volume
		case pod.Volumes[i].Secret == nil:
			args = append(args, "--tmpfs", m.MountPath+":mode=1777")
		default:
			args = append(args, "--volume", c.project(pod.Volumes[i].Secret)+":"+m.MountPath+":ro")
		}
	}
	return args
}

// project writes the items of a Secret volume to a new directory.
func (c *helmCluster) project(v *corev1.SecretVolumeSource) (dir string) {
	c.t.Helper()
	dir = c.t.TempDir()
	err := os.Chmod(dir, 0o755)
	for _, item := range v.Items {
		data, ok := c.secrets[v.SecretName][item.Key]
		if !ok && v.Optional != nil && *v.Optional {
			continue
		} else if !ok {
			c.t.Fatalf("there is no Secret %s with the key %s", v.SecretName, item.Key)
		}
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, item.Path), data, 0o644))
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return dir
}

// start creates node pods, with the names that cluster DNS would give them.
func (c *helmCluster) start(ordinals ...int) {
	c.t.Helper()
	set := c.out.set(c.t)
	for _, i := range ordinals {
		pod := c.pod(i)
		host := pod + "." + set.Spec.ServiceName
		args := append(c.options(set.Spec.Template.Spec), "--name", c.prefix+pod, "--volume", c.prefix+pod+":/var/lib/holdfast")
		for _, alias := range []string{set.Name, host, host + "." + set.Namespace + ".svc"} {
			args = append(args, "--network-alias", alias)
		}
		for _, pair := range append(importedEnv(c.t, c.out), podEnv(c.t, set, pod)...) {
			args = append(args, "--env", pair)
		}
		docker(c.t, slices.Concat([]string{"run", "-d"}, args, []string{c.image}, set.Spec.Template.Spec.Containers[0].Args)...)
		c.fleet.locate(pod, c.prefix+pod)
	}
}

// succeed runs a docker command once, and returns its output and error output.
func (c *helmCluster) succeed(args ...string) string {
	c.t.Helper()
	out, err := exec.Command("docker", args...).CombinedOutput()
	if err != nil {
		c.t.Fatalf("docker %v: %v: %s", args, err, out)
	}
	return string(out)
}

// runTask runs the pod of "helm test" or of a backup.
func (c *helmCluster) runTask(kind string) string {
	c.t.Helper()
	return c.succeed(c.taskArgs(c.out.pods()[kind].Spec)...)
}

// taskArgs returns the docker command that runs a pod other than a node.
func (c *helmCluster) taskArgs(pod corev1.PodSpec) []string {
	c.t.Helper()
	args := append([]string{"run", "--rm"}, c.options(pod)...)
	env := taskEnv(c.t, c.out.set(c.t).Namespace, pod)
	for _, pair := range env {
		args = append(args, "--env", pair)
	}
	args = append(args, c.image)
	for _, arg := range pod.Containers[0].Args {
		args = append(args, expand(c.t, arg, envMap(env)))
	}
	return args
}

// helmTest runs "helm test", which prints the holder of its own lock.
func (c *helmCluster) helmTest() {
	c.t.Helper()
	out := c.runTask("Pod")
	if !strings.Contains(out, "helm-test") || strings.Contains(out, "warning") {
		c.t.Errorf("helm test printed:\n%s", out)
	}
	c.t.Logf("helm test:\n%s", out)
}

// exec runs a command in the first pod, as "kubectl exec" does.
func (c *helmCluster) exec(args ...string) string {
	c.t.Helper()
	return c.succeed(append([]string{"exec", c.prefix + c.pod(0), "/holdfast"}, args...)...)
}

// get requests a path of a node's admin port.
func (c *helmCluster) get(i int, scheme, path string, config *tls.Config) error {
	transport := &http.Transport{DisableKeepAlives: true, DialContext: c.fleet.dial, TLSClientConfig: config}
	resp, err := (&http.Client{Timeout: 5 * time.Second, Transport: transport}).Get(strings.ToLower(scheme) + "://" + c.pod(i) + ":7422" + path)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s of %s: %s", path, c.pod(i), resp.Status)
	}
	return nil
}

// probe runs a pod's probes. The kubelet has no client certificate and verifies none.
func (c *helmCluster) probe(i int) (err error) {
	container := c.out.set(c.t).Spec.Template.Spec.Containers[0]
	for _, p := range []*corev1.Probe{container.StartupProbe, container.LivenessProbe, container.ReadinessProbe} {
		err = errors.Join(err, c.get(i, string(p.HTTPGet.Scheme), p.HTTPGet.Path, &tls.Config{InsecureSkipVerify: true}))
	}
	return err
}

// awaitReady waits until the first n pods are ready.
func (c *helmCluster) awaitReady(n int) {
	c.t.Helper()
	for i := range n {
		eventually(c.t, func() error { return c.probe(i) })
	}
}

// issueCertificates stands in for cert-manager. It returns the directory of the files.
func (c *helmCluster) issueCertificates() string {
	t := c.t
	dir := t.TempDir()
	for _, cert := range allOf[*certsv1.Certificate](c.out.objects) {
		spec := cert.Spec
		args := []string{"certs", dir, "--clients", spec.CommonName}
		if spec.IsCA {
			continue
		} else if len(spec.DNSNames) > 0 {
			args = []string{"certs", dir, "--peers", spec.CommonName + "=localhost", "--hosts", strings.Join(spec.DNSNames, ",")}
		}
		if out, err := exec.Command(program(t), args...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		file := func(name string) []byte { return []byte(read(t, filepath.Join(dir, name+".pem"))) }
		c.secrets[spec.SecretName] = map[string][]byte{"ca.crt": file("ca"), "tls.crt": file(spec.CommonName), "tls.key": file(spec.CommonName + "-key")}
	}
	return dir
}

// fastValues skip the readiness delay, and have the timeouts of relaxedTimeouts.
const fastValues = "\nsettings: {ready-delay: 0s, heartbeat-timeout: " + relaxedTimeout + "}\n"

// The default values, under the longest release name and namespace.
func TestChartDefaultCluster(t *testing.T) {
	t.Parallel()
	c := newHelmCluster(t, helmRelease{name: "1." + strings.Repeat("x", 51), namespace: strings.Repeat("n", 63)})
	c.start(0, 1, 2)
	c.awaitReady(3)
	c.helmTest()
	c.exec("ping")
}

// With TLS and an access file, probes, "helm test", the check, backups and commands in a pod all work. The
// nodes' certificate has exactly the names that the chart requests from cert-manager.
func TestChartSecureCluster(t *testing.T) {
	t.Parallel()
	c := newHelmCluster(t, helmRelease{name: "locks", namespace: "prod", values: secureValues + "check: {quorum: true}" + fastValues})
	c.issueCertificates()
	c.start(0, 1, 2)
	c.awaitReady(3)
	c.helmTest()
	t.Log(c.runTask("leader"), c.runTask("voters"))
	if out := c.runTask("check"); !strings.Contains(out, "a quorum of the 3 voters stays up") {
		t.Errorf("the check printed:\n%s", out)
	}
	t.Logf("backup:\n%s", c.runTask("CronJob"))
	c.exec("ping")
	c.exec("leader", "transfer")
	if out, err := exec.Command("docker", "exec", c.prefix+c.pod(0), "/holdfast", "acquire", "billing/1", "--lease", "15s").CombinedOutput(); err == nil || !strings.Contains(string(out), "billing/1") {
		t.Errorf("the access file does not deny the operator another client's key: %v: %s", err, out)
	}
}

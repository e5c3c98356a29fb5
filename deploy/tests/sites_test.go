//go:build integration

package tests

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

// exitConfig is the exit code of a node that refuses its settings.
const exitConfig = "78"

// site is a deployment of any kind whose nodes run in containers.
type site struct {
	t       *testing.T
	network string
	nodes   []string // containers
	hosts   []string // the nodes' names on the network
	gateway string   // the Redis gateway's container, if there is one
	certs   string   // with TLS, the directory of ca.pem, ops.pem and ops-key.pem
	lockEnv []string // what a lock command in a node's container needs besides that container's environment

	awaitsInit bool // the cluster is new, and does not form by itself

	// replace stops a node, and starts it on the same data with another image and other deployment files.
	replace func(i int, v version)
}

// exec runs a command in a node's container.
func (s *site) exec(i int, env []string, args ...string) (string, error) {
	return tryDocker(slices.Concat([]string{"exec"}, envOptions(env), []string{s.nodes[i], "/holdfast"}, args)...)
}

// must is exec for a command that must succeed.
func (s *site) must(i int, env []string, args ...string) string {
	s.t.Helper()
	out, err := s.exec(i, env, args...)
	if err != nil {
		s.t.Fatal(err)
	}
	return out
}

// starts waits until the manual's check of the cluster passes on a node, and forms a new cluster first. It returns
// false if the node refuses to run with an open port.
func (s *site) starts(i int) (started bool) {
	s.t.Helper()
	eventually(s.t, func() error {
		// With a restart policy, the code is visible between two starts.
		code := docker(s.t, "inspect", "-f", "{{.State.ExitCode}}", s.nodes[i])
		if code == exitConfig {
			return nil
		}
		if s.awaitsInit {
			if _, err := s.exec(i, nil, "init", "--timeout", "5s"); err != nil {
				return err
			}
			s.awaitsInit = false
		}
		_, err := s.exec(i, nil, "status", "--wait", "5s", "--expect-voters", strconv.Itoa(len(s.nodes)))
		started = err == nil
		return err
	})
	if log := containerLog(s.nodes[i]); !started && !strings.Contains(log, "--insecure") {
		s.t.Fatalf("%s refuses to start for another reason:\n%s", s.hosts[i], log)
	}
	return started
}

func containerLog(container string) string {
	out, _ := exec.Command("docker", "logs", container).CombinedOutput() // an error is part of the output
	return string(out)
}

func envOptions(env []string) (options []string) {
	for _, pair := range env {
		options = append(options, "--env", pair)
	}
	return options
}

var networkCount atomic.Uint32

// newNetwork creates the network PREFIXnet. When the test ends, it removes the network, and the containers and volumes
// whose names have the prefix.
func newNetwork(t *testing.T) (prefix string) {
	t.Helper()
	prefix = fmt.Sprintf("holdfast-test-%d-site%d-", os.Getpid(), networkCount.Add(1))
	docker(t, "network", "create", prefix+"net")
	cleanUpContainers(t, func() {
		for id := range strings.FieldsSeq(docker(t, "ps", "-aq", "--filter", "name="+prefix)) {
			if t.Failed() {
				t.Log(containerLog(id))
			}
			docker(t, "rm", "-f", "-v", id)
		}
		for name := range strings.FieldsSeq(docker(t, "volume", "ls", "-q", "--filter", "name="+prefix)) {
			docker(t, "volume", "rm", name)
		}
		docker(t, "network", "rm", prefix+"net")
	})
	return prefix
}

// imageSite runs one node with only the settings that the image lacks.
func imageSite(t *testing.T, v version) *site {
	prefix := newNetwork(t)
	docker(t, "run", "-d", "--name", prefix+"n1", "--network", prefix+"net", "--hostname", "n1", v.image, "serve",
		"--node-id", "n1", "--peers", "n1=n1:7421", "--advertise-client-addr", "n1:7420", "--advertise-admin-addr", "n1:7422")
	return &site{t: t, network: prefix + "net", nodes: []string{prefix + "n1"}, hosts: hosts[:1], awaitsInit: true}
}

// hostSite runs three nodes as the systemd unit does, each with dir/HOST as its /etc/holdfast, and with these variables.
func hostSite(t *testing.T, v version, dir string, variables ...string) *site {
	prefix := newNetwork(t)
	shell(t, `chmod -R a+rX "$0"`, dir)
	s := &site{t: t, network: prefix + "net", hosts: hosts, lockEnv: []string{"HOLDFAST_ENDPOINTS=n1,n2,n3"}, awaitsInit: true}
	if _, err := os.Stat(dir + "/n1/cert.pem"); err == nil {
		s.lockEnv = append(s.lockEnv, "HOLDFAST_TLS_CA=/etc/holdfast/ca.pem",
			"HOLDFAST_TLS_CERT=/etc/holdfast/cert.pem", "HOLDFAST_TLS_KEY=/etc/holdfast/key.pem")
	}

	start := func(host string, v version) {
		env := slices.Clone(relaxedTimeouts)
		for name := range envMap(imageEnv(t)) {
			env = append(env, name+"=") // a host has only its file
		}
		env = append(env, variables...)
		docker(t, slices.Concat([]string{
			"run", "-d", "--name", prefix + host, "--network", s.network, "--hostname", host, "--network-alias", host, "--no-healthcheck",
			"--volume", prefix + host + ":/var/lib/holdfast", "--volume", filepath.Join(dir, host) + ":/etc/holdfast:ro",
		}, envOptions(env), []string{v.image, "serve", "--config", "/etc/holdfast/holdfast.yaml"})...)
	}
	s.replace = func(i int, v version) {
		docker(t, "stop", "-t", "20", s.nodes[i])
		docker(t, "rm", s.nodes[i])
		start(hosts[i], v)
	}
	for _, host := range hosts {
		start(host, v)
		s.nodes = append(s.nodes, prefix+host)
	}
	return s
}

// exampleConfigs writes the package's example for each host, and returns their directory. It uncomments the settings
// that match a pattern, and appends more.
func exampleConfigs(t *testing.T, v version, uncomment, more string) (dir string) {
	text := read(t, v.dir+"/systemd/holdfast.yaml")
	text = regexp.MustCompile(`(?m)^# ((`+uncomment+`): )`).ReplaceAllString(text, "$1")
	dir = t.TempDir()
	for _, host := range hosts {
		own := strings.NewReplacer("node-id: n1", "node-id: "+host, "addr: 10.0.0.1:", "addr: "+host+":", "10.0.0.", "n").Replace(text)
		shell(t, `mkdir "$0"; printf %s "$1" >"$0/holdfast.yaml"`, filepath.Join(dir, host), own+more)
	}
	return dir
}

// hostSiteWithTLS adds mutual TLS on the client and peer ports to the package's example.
func hostSiteWithTLS(t *testing.T, v version) *site {
	dir := exampleConfigs(t, v, "http-addr", `
client-tls-ca: /etc/holdfast/ca.pem
client-tls-cert: /etc/holdfast/cert.pem
client-tls-key: /etc/holdfast/key.pem
peer-tls-ca: /etc/holdfast/ca.pem
peer-tls-cert: /etc/holdfast/cert.pem
peer-tls-key: /etc/holdfast/key.pem
`)
	certs := certificates(t, "compose/tls.yaml") // its nodes have the same names
	for _, host := range hosts {
		shell(t, `cd "$0"; cp ca.pem "$2"; cp "$1.pem" "$2/cert.pem"; cp "$1-key.pem" "$2/key.pem"`, certs, host, filepath.Join(dir, host))
	}
	s := hostSite(t, v, dir)
	s.certs = certs
	return s
}

// setupSite runs what "holdfast setup" writes.
func setupSite(t *testing.T, v version) *site {
	dir := t.TempDir()
	docker(t, "run", "--rm", "--network", "none", "--user", fmt.Sprint(os.Getuid()), "--volume", dir+":/out", v.image,
		"setup", "/out/prod", "--cluster-name", "prod", "--admins", "ops", "--peers", "n1=n1,n2=n2,n3=n3")
	return hostSite(t, v, dir+"/prod/nodes")
}

// composeSite runs compose.yaml with further files of its directory.
func composeSite(t *testing.T, v version, files ...string) *site {
	s := &site{t: t, hosts: hosts}
	if slices.Contains(files, "tls.yaml") {
		s.certs = certificates(t, "compose/tls.yaml")
	}
	c := compose(t, v, []string{"CERTS=" + s.certs}, files...)
	s.network = c.project + "_holdfast"
	for _, host := range hosts {
		s.nodes = append(s.nodes, c.container(host))
	}
	if slices.Contains(files, "redis.yaml") {
		s.gateway = c.container("redis-gateway")
	}
	documented := regexp.MustCompile(`compose.yaml (.*) n1 &&`).FindStringSubmatch(example(t, "../docs/upgrading.md", "### With Docker Compose", "sh"))
	s.replace = func(i int, v version) {
		c.use(v)
		c.must(append(strings.Fields(documented[1]), hosts[i])...)
		s.nodes[i] = c.container(hosts[i])
	}
	return s
}

// manifestSite runs a kustomization. Certificates of "holdfast certs" stand in for those of cert-manager.
func manifestSite(t *testing.T, v version, name string) *site {
	setOf := func(v version) *appsv1.StatefulSet {
		set := render(t, filepath.Join(v.dir, "kubernetes", name)).set
		set.Namespace = "holdfast" // the base has none
		return set
	}
	pods := newPodSet(t, setOf(v))
	pods.image = v.image
	pods.env = relaxedTimeouts
	pods.options = func(int) []string { return []string{"--dns", "127.0.0.1", "--no-healthcheck"} }
	if len(pods.set.Spec.Template.Spec.Volumes) > 0 {
		pods.secret = secret(t)
	}

	s := &site{t: t, network: pods.prefix + "net", certs: pods.secret, awaitsInit: true}
	for ; pods.size < initialMembers(t, pods.set); pods.size++ {
		pods.create(pods.size)
		s.nodes = append(s.nodes, pods.prefix+pods.pod(pods.size))
	}
	s.hosts = pods.hosts()
	s.replace = func(i int, v version) {
		pods.remove(i)
		pods.set = setOf(v)
		pods.image = v.image
		pods.create(i)
	}
	return s
}

// chartSite runs the nodes and one gateway of a release. It returns nil if the chart asks for TLS or settings.insecure.
func chartSite(t *testing.T, v version, values string) *site {
	release := helmRelease{values: values}
	_, err := release.template(t)
	if err != nil && strings.Contains(err.Error(), "settings.insecure") {
		return nil
	}
	c := &helmCluster{t: t, out: release.render(t), image: v.image, prefix: newNetwork(t), secrets: map[string]map[string][]byte{}}
	c.fleet = fleet{t: t, ips: map[string]string{}}
	for _, secret := range allOf[*corev1.Secret](c.out.objects) {
		c.secrets[secret.Name] = secret.Data
	}
	c.issueCertificates()
	node := &c.out.set(t).Spec.Template.Spec.Containers[0]
	for name, value := range envMap(relaxedTimeouts) {
		node.Env = append(node.Env, corev1.EnvVar{Name: name, Value: value})
	}

	s := &site{t: t, network: c.prefix + "net"}
	for i := range 3 {
		c.start(i)
		s.nodes = append(s.nodes, c.prefix+c.pod(i))
		s.hosts = append(s.hosts, c.pod(i))
	}
	// The headless Service has no name of its own here.
	s.lockEnv = []string{"HOLDFAST_ENDPOINTS=" + strings.Join(s.hosts, ".holdfast-peers,") + ".holdfast-peers"}

	if gateway, ok := c.out.pods()["Deployment"]; ok {
		for _, volume := range gateway.Spec.Volumes {
			for key := range c.secrets[volume.Secret.SecretName] {
				volume.Secret.Items = append(volume.Secret.Items, corev1.KeyToPath{Key: key, Path: key})
			}
		}
		s.gateway = c.prefix + "gateway"
		docker(t, slices.Replace(c.taskArgs(gateway.Spec), 0, 2, "run", "-d", "--name", s.gateway)...)
	}
	return s
}

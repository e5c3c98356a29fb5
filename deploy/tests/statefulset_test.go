//go:build integration

package tests

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-lock/holdfast/client"
)

func itoa(n int32) string { return strconv.Itoa(int(n)) }

// podSet emulates the StatefulSet controller, the kubelet and cluster DNS with Docker containers, using
// the same names, environment, user and volumes.
type podSet struct {
	fleet
	set    *appsv1.StatefulSet
	image  string
	prefix string
	size   int
	secret string   // directory with the contents of the set's secret, if any
	env    []string // added to the template's environment

	options func(pod int) []string // further options for "docker run"; may be nil
}

func newPodSet(t *testing.T, set *appsv1.StatefulSet) *podSet {
	t.Helper()
	s := &podSet{fleet: fleet{t: t, ips: map[string]string{}}, set: set, image: needImage(t)}
	s.prefix = fmt.Sprintf("holdfast-test-%d-%s-", os.Getpid(), regexp.MustCompile(`\W`).ReplaceAllString(t.Name(), "-"))
	docker(t, "network", "create", s.prefix+"net")
	cleanUpContainers(t, func() {
		for i := range s.size {
			if t.Failed() {
				out, _ := exec.Command("docker", "logs", "--tail", "40", s.prefix+s.pod(i)).CombinedOutput()
				t.Logf("%s:\n%s", s.pod(i), out)
			}
			_ = exec.Command("docker", "rm", "-f", s.prefix+s.pod(i)).Run() // it may be gone
			docker(t, "volume", "rm", s.volume(i))
		}
		docker(t, "network", "rm", s.prefix+"net")
	})
	return s
}

func (s *podSet) pod(i int) string    { return s.set.Name + "-" + strconv.Itoa(i) }
func (s *podSet) volume(i int) string { return s.prefix + "data-" + s.pod(i) }

// host returns a pod's namespace-qualified DNS name, which it advertises to clients.
func (s *podSet) host(i int) string {
	return fmt.Sprintf("%s.%s.%s.svc", s.pod(i), s.set.Spec.ServiceName, s.set.Namespace)
}

func (s *podSet) hosts() (all []string) {
	for i := range s.size {
		all = append(all, s.host(i))
	}
	return all
}

// noReadyDelay saves time in tests without a DNS cache. A podSet's env can override it.
var noReadyDelay = []string{"HOLDFAST_READY_DELAY=0s"}

// create starts a pod from the template, reusing its volume if that exists.
func (s *podSet) create(i int) {
	s.t.Helper()
	template := s.set.Spec.Template.Spec
	c, secure := template.Containers[0], template.SecurityContext
	args := []string{
		"run", "-d", "--name", s.prefix + s.pod(i), "--hostname", s.pod(i), "--network", s.prefix + "net",
		"--network-alias", s.pod(i) + "." + s.set.Spec.ServiceName, "--network-alias", s.host(i),
		"--user", fmt.Sprintf("%d:%d", *secure.RunAsUser, *secure.RunAsGroup), "--security-opt", "no-new-privileges",
		fmt.Sprintf("--read-only=%v", *c.SecurityContext.ReadOnlyRootFilesystem),
		"--volume", s.volume(i) + ":" + c.VolumeMounts[0].MountPath,
		"--memory", strconv.FormatInt(c.Resources.Limits.Memory().Value(), 10),
	}
	args = append(args, "--network-alias", s.set.Name, "--network-alias", s.set.Spec.ServiceName) // the Services
	if s.options != nil {
		args = append(args, s.options(i)...)
	}
	for _, v := range template.Volumes {
		if v.Secret != nil {
			for _, m := range c.VolumeMounts {
				if m.Name == v.Name {
					args = append(args, "--volume", s.secret+":"+m.MountPath+":ro")
				}
			}
		}
	}
	for _, capability := range c.SecurityContext.Capabilities.Drop {
		args = append(args, "--cap-drop", string(capability))
	}
	for _, pair := range slices.Concat(podEnv(s.t, s.set, s.pod(i)), noReadyDelay, s.env) {
		args = append(args, "--env", pair)
	}
	docker(s.t, append(append(args, s.image), c.Args...)...)
	s.locate(s.host(i), s.prefix+s.pod(i))
}

// remove stops pods gracefully and at the same time, as "kubectl delete pod" and a rolling update do.
func (s *podSet) remove(pods ...int) {
	s.t.Helper()
	args := []string{"stop", "-t", strconv.FormatInt(*s.set.Spec.Template.Spec.TerminationGracePeriodSeconds, 10)}
	for _, i := range pods {
		args = append(args, s.prefix+s.pod(i))
	}
	docker(s.t, args...)
	for _, i := range pods {
		s.kill(i)
	}
}

func (s *podSet) kill(i int) { s.t.Helper(); docker(s.t, "rm", "-f", s.prefix+s.pod(i)) }

// probe performs one of the template's HTTP probes.
func (s *podSet) probe(i int, p *corev1.Probe) error {
	port := 0
	for _, cp := range s.set.Spec.Template.Spec.Containers[0].Ports {
		if cp.Name == p.HTTPGet.Port.StrVal {
			port = int(cp.ContainerPort)
		}
	}
	cl := http.Client{Timeout: time.Duration(p.TimeoutSeconds) * time.Second, Transport: &http.Transport{DisableKeepAlives: true, DialContext: s.dial}}
	resp, err := cl.Get("http://" + net.JoinHostPort(s.host(i), strconv.Itoa(port)) + p.HTTPGet.Path)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s returned %s", s.pod(i), p.HTTPGet.Path, resp.Status)
	}
	return nil
}

// scale creates the missing pods without waiting in between (podManagementPolicy is Parallel), forms
// a new cluster, and waits until all are ready voters.
func (s *podSet) scale(size int) {
	s.t.Helper()
	isNew := s.size == 0
	for ; s.size < size; s.size++ {
		s.create(s.size)
	}
	if isNew {
		s.must(0, "init", "--timeout", waitTimeout.String())
	}
	s.awaitHealthy()
}

// awaitProbes waits until a pod passes each of the probes. The kubelet also tolerates a failed attempt.
func (s *podSet) awaitProbes(i int, probes ...*corev1.Probe) {
	s.t.Helper()
	for _, p := range probes {
		eventually(s.t, func() error { return s.probe(i, p) })
	}
}

// awaitHealthy waits until all pods are ready voters and pass their probes.
func (s *podSet) awaitHealthy() {
	s.t.Helper()
	s.awaitLeader(s.size, s.hosts()...)
	c := s.set.Spec.Template.Spec.Containers[0]
	for i := range s.size {
		s.awaitProbes(i, c.StartupProbe, c.LivenessProbe, c.ReadinessProbe)
	}
}

// exec runs a holdfast command in a pod, as "kubectl exec" does.
func (s *podSet) exec(i int, args ...string) error {
	_, err := tryDocker(append([]string{"exec", s.prefix + s.pod(i), "/holdfast"}, args...)...)
	return err
}

// must is exec for a command that must succeed.
func (s *podSet) must(i int, args ...string) {
	s.t.Helper()
	if err := s.exec(i, args...); err != nil {
		s.t.Fatal(err)
	}
}

func (s *podSet) endpoints() (all []string) {
	for _, h := range s.hosts() {
		all = append(all, h+":7420")
	}
	return all
}

// TestStatefulSet runs three pods with TLS. Clients without a certificate are rejected, and
// commands in a pod work. A rolling update under load goes from the last pod to the first. A node
// without a quorum fails its readiness probe but passes its liveness probe.
func TestStatefulSet(t *testing.T) {
	t.Parallel()
	s := newPodSet(t, render(t, "kubernetes/tls").set)
	s.secret, s.env = secret(t), relaxedTimeouts
	s.scale(3)
	ca := x509.NewCertPool()
	if !ca.AppendCertsFromPEM([]byte(read(t, s.secret+"/ca.pem"))) {
		t.Fatal("no CA")
	}
	own, err := tls.LoadX509KeyPair(s.secret+"/ops.pem", s.secret+"/ops-key.pem")
	if err != nil {
		t.Fatal(err)
	}
	if cl, err := client.Open(t.Context(), s.endpoints(), client.WithDialer(s.dial), client.WithTLS(&tls.Config{RootCAs: ca})); err == nil {
		cl.Close()
		t.Error("a client without a certificate was accepted")
	}
	for _, args := range [][]string{{"ping"}, {"acquire", "k", "--lease", "15s"}, {"query", "k"}, {"top"}, {"member", "list"}, {"healthcheck", "--ready"}} {
		s.must(0, args...)
	}
	rollingRestart(t, &s.fleet, []string{s.host(2), s.host(1), s.host(0)}, func(host string) {
		i := slices.Index(s.hosts(), host)
		s.remove(i)
		s.create(i)
	}, client.WithTLS(&tls.Config{RootCAs: ca, Certificates: []tls.Certificate{own}}))

	s.kill(1)
	s.kill(2)
	c := s.set.Spec.Template.Spec.Containers[0]
	eventually(t, func() error {
		if s.probe(0, c.ReadinessProbe) == nil {
			return errors.New("the node is still ready without a quorum")
		}
		return nil
	})
	s.awaitProbes(0, c.StartupProbe, c.LivenessProbe)
	s.create(1)
	s.create(2)
	s.awaitHealthy()
}

// fixAddresses recreates the set's network so that containers can choose their addresses. It returns a function
// that gives a new address on each call. The subnet is from the range for benchmarks, which Docker never assigns
// to the networks of other tests.
func (s *podSet) fixAddresses() (next func() string) {
	name := s.prefix + "net"
	docker(s.t, "network", "rm", name)
	var addr netip.Addr
	for i := 0; ; i++ {
		addr = netip.AddrFrom4([4]byte{198, 18, byte(i), 0})
		_, err := tryDocker("network", "create", "--subnet", addr.String()+"/24", name)
		if err == nil {
			break
		} else if i == 255 || !strings.Contains(err.Error(), "overlaps") {
			s.t.Fatal(err)
		}
	}
	for range 100 { // above the gateway and the addresses that Docker assigns
		addr = addr.Next()
	}
	return func() string { addr = addr.Next(); return addr.String() }
}

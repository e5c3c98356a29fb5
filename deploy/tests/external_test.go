//go:build integration

package tests

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	certsv1 "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/util/jsonpath"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// Both ways of issuing certificates cover each Service and pod in every form that cluster DNS resolves, and
// give the node an identity for the commands in its pod.
func TestCertificatesCoverClusterNames(t *testing.T) {
	m, dir := render(t, "kubernetes/tls"), secret(t)
	managed := new(x509.Certificate)
	for _, obj := range objects(t, "kubernetes/cert-manager") {
		if c, ok := obj.(*certsv1.Certificate); ok && c.Name == "holdfast-nodes" {
			managed.DNSNames, managed.Subject.CommonName = c.Spec.DNSNames, c.Spec.CommonName
		}
	}
	for i := range 5 {
		pod := fmt.Sprint(m.set.Name, "-", i)
		pair, err := tls.LoadX509KeyPair(filepath.Join(dir, pod+".pem"), filepath.Join(dir, pod+"-key.pem"))
		if err != nil {
			t.Fatal(err)
		}
		for issuer, cert := range map[string]*x509.Certificate{"holdfast certs": pair.Leaf, "cert-manager": managed} {
			if _, err := secure.NameOf(cert); err != nil {
				t.Errorf("%s: %v", issuer, err)
			}
			for _, name := range []string{m.services[0].Name, m.services[1].Name, pod + "." + m.set.Spec.ServiceName} {
				for _, suffix := range []string{"", ".holdfast", ".holdfast.svc", ".holdfast.svc.cluster.local"} {
					if err := cert.VerifyHostname(name + suffix); err != nil {
						t.Errorf("%s: %v", issuer, err)
					}
				}
			}
		}
	}
}

// promote makes pod i the leader.
func (s *podSet) promote(i int) {
	s.t.Helper()
	s.must(0, "leader", "transfer", s.pod(i))
	s.awaitHealthy()
	if leader := s.awaitLeader(s.size, s.hosts()...); leader.Node != s.pod(i) {
		s.t.Fatalf("%s leads after a transfer to %s", leader.Node, s.pod(i))
	}
}

// loadBalancers returns the network as seen from outside: only the external name of each pod resolves, and
// leads to the pod that its Service selects.
func (s *podSet) loadBalancers(m manifests) (outside *fleet, hosts []string) {
	outside = &fleet{t: s.t, ips: map[string]string{}}
	for _, svc := range m.external {
		for i := range s.size {
			own := labels.Merge(s.set.Spec.Template.Labels, labels.Set{"statefulset.kubernetes.io/pod-name": s.pod(i)})
			if labels.SelectorFromSet(svc.Spec.Selector).Matches(own) {
				host := strings.TrimSuffix(svc.Name, "-external") + ".holdfast.example.com"
				outside.ips[host], hosts = s.ips[s.host(i)], append(hosts, host)
			}
		}
		for i, p := range svc.Spec.Ports {
			if rule := m.externalPolicy.Spec.Ingress[0]; len(rule.From) > 0 || *rule.Ports[i].Port != p.TargetPort || !svc.Spec.PublishNotReadyAddresses {
				s.t.Errorf("port %s of %s is closed to outside clients, or waits for readiness", p.Name, svc.Name)
			}
		}
	}
	if len(hosts) != s.size {
		s.t.Fatalf("the load balancers lead to %v, want one for each pod", hosts)
	}
	return outside, hosts
}

// TestClientsOutsideAndInside makes each pod of the external overlay the leader in turn. Clients reach it through
// any one load balancer with both protocols, from a laptop through port-forward, and from inside the cluster,
// although the advertised names resolve neither there nor on the laptop.
func TestClientsOutsideAndInside(t *testing.T) {
	t.Parallel()
	m := render(t, "kubernetes/external")
	s := newPodSet(t, m.set)
	s.secret, s.env = certificates(t, "kubernetes/tls/kustomization.yaml", "# with kubernetes/external: "), relaxedTimeouts
	s.options = func(int) []string { return []string{"--dns", "127.0.0.1"} }
	s.scale(3)
	outside, hosts := s.loadBalancers(m)
	conf, err := secure.Caller(secure.Files{CA: s.secret + "/ca.pem", Cert: s.secret + "/ops.pem", Key: s.secret + "/ops-key.pem"})
	if err != nil {
		t.Fatal(err)
	}
	ping := func(from *fleet, endpoints ...string) error {
		cl, err := client.Open(t.Context(), endpoints, client.WithDialer(from.dial), client.WithTLS(conf))
		if err != nil {
			return fmt.Errorf("%v: %w", endpoints, err)
		}
		cl.Close()
		return nil
	}
	web := &http.Client{Timeout: waitTimeout, Transport: &http.Transport{DisableKeepAlives: true, DialContext: outside.dial, TLSClientConfig: conf}}
	laptop := slices.Concat([]string{"run", "--rm", "--network", "host", "--dns", "127.0.0.1", "--volume", s.secret + ":/certs:ro"}, s.portForward(), []string{
		"--env", "HOLDFAST_TLS_CA=/certs/ca.pem", "--env", "HOLDFAST_TLS_CERT=/certs/ops.pem", "--env", "HOLDFAST_TLS_KEY=/certs/ops-key.pem", s.image,
	})
	for leader := range s.size {
		s.promote(leader)
		var err error
		for _, host := range hosts {
			err = errors.Join(err, ping(outside, host+":7420"), lockOverHTTP(web, "https://"+host+":7423", "k"))
		}
		_, fromLaptop := tryDocker(append(laptop, "acquire", s.pod(leader), "--lease", "1h")...) // nothing renews this lock
		if err := errors.Join(err, fromLaptop, ping(&s.fleet, s.endpoints()...), s.exec(0, "ping")); err != nil {
			t.Fatalf("with %s as the leader: %v", s.pod(leader), err)
		}
	}

	// Unlike kubectl's, these forwards do not end on the pod's loopback, so the admin ports treat the laptop as remote.
	// TestLiveManifestsWithTLS lists the locks through real ones.
	docker(t, append(laptop, "status", "--wait", "1m", "--expect-voters", "3")...)
	out := docker(t, "exec", s.prefix+s.pod(0), "/holdfast", "locks", "--timeout", "1m")
	for i := range s.size {
		if !strings.Contains(out, "\n"+s.pod(i)+" ") {
			t.Errorf("the laptop has no lock %s:\n%s", s.pod(i), out)
		}
	}
}

// fakeKubectl reports $STATEFULSET and logs each port-forward. The first for each pod fails, as when the pod
// is being replaced.
const fakeKubectl = `#!/bin/sh
case "$*" in
config*) echo test ;;
*" get statefulset "*) printf %s "$STATEFULSET" ;;
*) mkdir "$(dirname "$0")/${8#pod/}" 2>/dev/null && exit 1
   echo "$*" >&3; exec sleep 600 ;;
esac
`

// The script's admin endpoints have the scheme of the nodes' admin port.
func TestPortForwardPrintsAdminScheme(t *testing.T) {
	for _, c := range []struct {
		name, scheme string
		set          *appsv1.StatefulSet
	}{
		{"manifests with TLS", "http", render(t, "kubernetes/tls").set},
		{"chart with TLS", "http", helmRelease{values: "tls: {secretName: nodes}"}.render(t).set(t)},
		{"chart with TLS and an access file", "https", helmRelease{values: secureValues}.render(t).set(t)},
	} {
		lines, got := startPortForward(t, c.set), ""
		for found := false; !found && lines.Scan(); {
			got, found = strings.CutPrefix(lines.Text(), "export HOLDFAST_ADMIN_ENDPOINTS=")
		}
		if want := fmt.Sprintf("%s://127.0.0.1:15422,%[1]s://127.0.0.1:15432,%[1]s://127.0.0.1:15442", c.scheme); got != want {
			t.Errorf("%s: got %q, want %q", c.name, got, want)
		}
	}
}

// The script leaves nothing running, even if it is stopped while its children are starting.
func TestPortForwardStopsDuringStartup(t *testing.T) {
	set := render(t, "kubernetes/plain").set
	for range 10 {
		t.Run("", func(t *testing.T) { startPortForward(t, set).Scan() }) // its cleanup makes the check
	}
}

// startPortForward runs the port-forward script for set until the test ends. It returns the output of the
// script and of fakeKubectl.
func startPortForward(t testing.TB, set *appsv1.StatefulSet) *bufio.Scanner {
	t.Helper()
	query := jsonpath.New("kubectl").AllowMissingKeys(true)
	var answer strings.Builder
	if err := query.Parse(regexp.MustCompile(`'jsonpath=(.*)'`).FindStringSubmatch(read(t, "kubernetes/port-forward"))[1]); err != nil {
		t.Fatal(err)
	}
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(set)
	if err := errors.Join(err, query.Execute(&answer, fields)); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	// A child that another test forked during the write would keep the file open, and it could not run (ETXTBSY).
	syscall.ForkLock.RLock()
	err = os.WriteFile(filepath.Join(dir, "kubectl"), []byte(fakeKubectl), 0o755)
	syscall.ForkLock.RUnlock()
	if err != nil {
		t.Fatal(err)
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("kubernetes/port-forward", "holdfast", "holdfast", "15420")
	cmd.Env, cmd.Stdout, cmd.ExtraFiles = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "STATEFULSET="+answer.String()), w, []*os.File{w}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	w.Close()
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = r.SetReadDeadline(time.Now().Add(waitTimeout))
		if _, err := io.ReadAll(r); err != nil {
			t.Errorf("the script left a process running: %v", err)
			_ = cmd.Process.Kill()
		}
		_ = cmd.Wait()
		r.Close()
	})
	_ = r.SetReadDeadline(time.Now().Add(waitTimeout))
	return bufio.NewScanner(r)
}

// portForward runs the port-forward script, and itself forwards the ports that the script asks kubectl for. It
// returns the variables that the script prints, as options for "docker run", with free ports in place of those.
func (s *podSet) portForward() (options []string) {
	t, lines := s.t, startPortForward(s.t, s.set)
	var moved []string // pairs of a requested address and the one in use
	for forwards := 0; forwards < s.size || len(options) < 6; {
		if !lines.Scan() {
			t.Fatalf("the script started %d forwards and printed %v: %v", forwards, options, lines.Err())
		}
		if pair, ok := strings.CutPrefix(lines.Text(), "export "); ok {
			options = append(options, "--env", pair)
		} else if m := regexp.MustCompile(`pod/(\S+) (.*)`).FindStringSubmatch(lines.Text()); m != nil {
			forwards++
			for ports := range strings.FieldsSeq(m[2]) {
				local, remote, _ := strings.Cut(ports, ":")
				moved = append(moved, "127.0.0.1:"+local, s.forward(m[1]+"."+s.set.Spec.ServiceName+"."+s.set.Namespace+".svc:"+remote))
			}
		}
	}
	for i := range options {
		options[i] = strings.NewReplacer(moved...).Replace(options[i])
	}
	return options
}

// forward relays the connections to a free loopback port to addr until the test ends, and returns its address.
func (s *podSet) forward(addr string) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			in, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				defer in.Close()
				if out, err := s.dial(context.Background(), "tcp", addr); err == nil {
					go func() { _, _ = io.Copy(out, in); out.Close() }()
					_, _ = io.Copy(in, out)
				}
			}()
		}
	}()
	return ln.Addr().String()
}

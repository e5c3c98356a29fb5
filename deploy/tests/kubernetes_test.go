//go:build integration

package tests

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	certsv1 "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/json"
	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/kyaml/filesys"
)

// manifests are what "kubectl apply -k" would send, as Kubernetes' own types.
type manifests struct {
	set      *appsv1.StatefulSet
	services []*corev1.Service
	budget   *policyv1.PodDisruptionBudget
	policy   *networkingv1.NetworkPolicy
	priority *schedulingv1.PriorityClass

	backupEnv *corev1.ConfigMap // variables for the backup job

	external       []*corev1.Service // load balancers
	externalPolicy *networkingv1.NetworkPolicy
}

// objects builds a kustomization and decodes it.
func objects(t testing.TB, dir string) (list []runtime.Object) {
	t.Helper()
	built, err := krusty.MakeKustomizer(krusty.MakeDefaultOptions()).Run(filesys.MakeFsOnDisk(), dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range built.Resources() {
		text, err := r.AsYAML()
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, decode(t, text))
	}
	return list
}

var strictDecoder = sync.OnceValue(func() runtime.Decoder {
	scheme := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{appsv1.AddToScheme, corev1.AddToScheme, networkingv1.AddToScheme, policyv1.AddToScheme, batchv1.AddToScheme, schedulingv1.AddToScheme, certsv1.AddToScheme, monitoringv1.AddToScheme} {
		if err := add(scheme); err != nil {
			panic(err)
		}
	}
	return json.NewSerializerWithOptions(json.DefaultMetaFactory, scheme, scheme, json.SerializerOptions{Yaml: true, Strict: true})
})

// decode decodes an object strictly: an unknown or misplaced field is an error.
func decode(t testing.TB, text []byte) runtime.Object {
	t.Helper()
	obj, _, err := strictDecoder().Decode(text, nil, nil)
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return obj
}

// render builds a cluster's kustomization and groups its objects by kind.
func render(t testing.TB, dir string) (m manifests) {
	t.Helper()
	for _, obj := range objects(t, dir) {
		switch obj := obj.(type) {
		case *appsv1.StatefulSet:
			m.set = obj
		case *corev1.Service:
			if obj.Spec.Type == corev1.ServiceTypeLoadBalancer {
				m.external = append(m.external, obj)
			} else {
				m.services = append(m.services, obj)
			}
		case *schedulingv1.PriorityClass:
			m.priority = obj
		case *policyv1.PodDisruptionBudget:
			m.budget = obj
		case *networkingv1.NetworkPolicy:
			if strings.HasSuffix(obj.Name, "-external") {
				m.externalPolicy = obj
			} else {
				m.policy = obj
			}
		case *corev1.ConfigMap:
			m.backupEnv = obj
		case *corev1.Namespace, *certsv1.Issuer, *certsv1.Certificate:
		default:
			t.Errorf("%s: no test covers objects of type %T", dir, obj)
		}
	}
	if m.set == nil || m.budget == nil || m.policy == nil || len(m.services) != 2 {
		t.Fatalf("%s: a required object is missing: %+v", dir, m)
	}
	return m
}

// machineIP stands for the address of a pod's machine.
const machineIP = "192.0.2.1"

var variable = regexp.MustCompile(`\$\(([A-Za-z_][A-Za-z0-9_]*)\)`)

// podEnv returns a pod's environment as the kubelet would expand it. A value that cannot be known
// before the pod runs fails the test.
func podEnv(t testing.TB, set *appsv1.StatefulSet, pod string) []string {
	t.Helper()
	var env []string
	known := map[string]string{}
	for _, v := range set.Spec.Template.Spec.Containers[0].Env {
		text := v.Value
		if from := v.ValueFrom; from != nil && from.ConfigMapKeyRef != nil && *from.ConfigMapKeyRef.Optional {
			continue // as when the ConfigMap does not exist
		}
		if v.ValueFrom != nil {
			switch path := v.ValueFrom.FieldRef.FieldPath; path {
			case "metadata.name":
				text = pod
			case "metadata.namespace":
				text = set.Namespace
			case "metadata.labels['apps.kubernetes.io/pod-index']":
				text = strings.TrimPrefix(pod, set.Name+"-")
			case "status.hostIP":
				text = machineIP
			default:
				t.Fatalf("%s: unsupported field reference %s", v.Name, path)
			}
		}
		text = expand(t, text, known)
		known[v.Name] = text
		env = append(env, v.Name+"="+text)
	}
	return env
}

// expand replaces the references to variables in a container's argument or variable.
func expand(t testing.TB, text string, known map[string]string) string {
	t.Helper()
	return variable.ReplaceAllStringFunc(text, func(ref string) string {
		value, ok := known[ref[2:len(ref)-1]]
		if !ok {
			t.Errorf("%q refers to %s, which is not defined before it", text, ref)
		}
		return value
	})
}

// imageEnv returns the environment variables that the Dockerfile sets.
func imageEnv(t testing.TB) (env []string) {
	t.Helper()
	text, err := os.ReadFile("docker/Dockerfile")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`\b(HOLDFAST_\w+)=(\S+)`).FindAllStringSubmatch(string(text), -1) {
		env = append(env, m[1]+"="+m[2])
	}
	if len(env) == 0 {
		t.Fatal("the Dockerfile sets no HOLDFAST_ variables")
	}
	return env
}

var kustomizations = []string{"kubernetes/plain", "kubernetes/single", "kubernetes/tls", "kubernetes/cert-manager", "kubernetes/external"}

// secret creates the contents of the TLS secret and a client certificate, using the command documented
// in kubernetes/tls.
func secret(t testing.TB) (dir string) {
	t.Helper()
	return certificates(t, "kubernetes/tls/kustomization.yaml")
}

// certificates runs the "holdfast certs" command documented in the comments of the file at path, and
// the optional lines that begin with one of the given prefixes.
func certificates(t testing.TB, path string, optional ...string) (dir string) {
	t.Helper()
	text := regexp.MustCompile(`(?m)^# *`).ReplaceAllString(read(t, path), "")
	text = strings.ReplaceAll(text, "\\\n", " ")
	for _, prefix := range optional {
		text = strings.ReplaceAll(text, prefix, "")
	}
	command := regexp.MustCompile(`(?m)^(.*hosts=.*\n)*holdfast certs certs .*$`).FindString(text)
	if command == "" {
		t.Fatalf("%s does not document how to create certificates", path)
	}
	dir = t.TempDir()
	cmd := exec.Command("sh", "-c", strings.Replace(command, "holdfast certs certs", program(t)+" certs "+dir, 1)+" && chmod 0644 "+dir+"/*")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, out)
	}
	// The pods' user must be able to reach the directory, as it can a mounted secret.
	for d := dir; d != os.TempDir() && d != "/"; d = filepath.Dir(d) {
		if err := os.Chmod(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// The binary accepts each pod's environment. It rejects unknown HOLDFAST_ variables, so this catches
// typos.
func TestPodConfigIsValid(t *testing.T) {
	t.Parallel()
	certs := secret(t)
	for _, dir := range kustomizations {
		m := render(t, dir)
		for _, pod := range []string{"holdfast-0", "holdfast-4"} {
			if dir == "kubernetes/single" && pod != "holdfast-0" {
				continue
			}
			cmd := exec.Command(program(t), "serve", "--check-config")
			cmd.Env = imageEnv(t)
			for _, pair := range podEnv(t, m.set, pod) {
				cmd.Env = append(cmd.Env, strings.Replace(pair, "=/etc/holdfast/tls", "="+certs, 1))
			}
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%s, %s: %v\n%s", dir, pod, err, out)
			}
		}
	}
}

// Only the deployments without TLS ask for open ports. A TLS variant that inherited the variable would open them as soon
// as one of its settings is lost.
func TestOnlyPlainManifestsAreInsecure(t *testing.T) {
	t.Parallel()
	for _, dir := range append([]string{"kubernetes/base"}, kustomizations...) {
		env := envMap(append(imageEnv(t), podEnv(t, render(t, dir).set, "holdfast-0")...))
		_, insecure := env["HOLDFAST_INSECURE"]
		want := dir == "kubernetes/plain" || dir == "kubernetes/single"
		if insecure != want || env["HOLDFAST_ADMIN_CHANGES"] != "" {
			t.Errorf("%s: want HOLDFAST_INSECURE to be set (%v), and no HOLDFAST_ADMIN_CHANGES: %v", dir, want, env)
		}
	}
}

// Each service and policy rule names a port that the container declares and the binary listens on, and
// selects the StatefulSet's pods and no others.
func TestManifestsAreConsistent(t *testing.T) {
	t.Parallel()
	for _, dir := range kustomizations {
		m := render(t, dir)
		pod := m.set.Spec.Template
		c := pod.Spec.Containers[0]
		ports := map[string]bool{}
		listens := strings.Join(append(imageEnv(t), podEnv(t, m.set, "holdfast-0")...), " ") + " "
		for _, p := range c.Ports {
			ports[p.Name] = true
			if want := "HOLDFAST_" + strings.ToUpper(p.Name) + "_ADDR=:"; !strings.Contains(listens, want+itoa(p.ContainerPort)+" ") {
				t.Errorf("%s: the pod does not listen on %s port %d", dir, p.Name, p.ContainerPort)
			}
		}
		selects := func(what string, s *metav1.LabelSelector) {
			t.Helper()
			sel, err := metav1.LabelSelectorAsSelector(s)
			if err != nil || !sel.Matches(labels.Set(pod.Labels)) || sel.Empty() {
				t.Errorf("%s: %s does not select the pods, or selects everything: %v %v", dir, what, s, err)
			}
		}
		uses := func(what, port string) {
			t.Helper()
			if !ports[port] {
				t.Errorf("%s: %s names port %q, the container has %v", dir, what, port, slices.Sorted(maps.Keys(ports)))
			}
		}
		if n, need := m.set.Spec.Replicas, initialMembers(t, m.set); n == nil || int(*n) < need {
			t.Errorf("%s: the set starts fewer nodes than the %d needed to bootstrap the cluster", dir, need)
		}
		selects("the set", m.set.Spec.Selector)
		selects("the disruption budget", m.budget.Spec.Selector)
		selects("the network policy", &m.policy.Spec.PodSelector)
		for _, s := range m.services {
			selects("service "+s.Name, &metav1.LabelSelector{MatchLabels: s.Spec.Selector})
			for _, p := range s.Spec.Ports {
				uses("service "+s.Name, p.TargetPort.StrVal)
			}
		}
		for _, rule := range m.policy.Spec.Ingress {
			for _, p := range rule.Ports {
				uses("the network policy", p.Port.StrVal)
			}
		}
		for what, p := range map[string]*corev1.Probe{"startup": c.StartupProbe, "liveness": c.LivenessProbe, "readiness": c.ReadinessProbe} {
			uses(what+" probe", p.HTTPGet.Port.StrVal)
		}
		if m.services[0].Name != m.set.Spec.ServiceName && m.services[1].Name != m.set.Spec.ServiceName {
			t.Errorf("%s: there is no service %s", dir, m.set.Spec.ServiceName)
		}
		for _, p := range []*corev1.Probe{c.StartupProbe, c.LivenessProbe} { // the default is the pod's, which is days
			if grace := time.Duration(*p.TerminationGracePeriodSeconds) * time.Second; grace < 2*shutdownGrace(t) || grace > time.Minute {
				t.Errorf("%s: a node that fails a probe is killed after %v, and may take %v to stop", dir, grace, shutdownGrace(t))
			}
		}
	}
}

// initialMembers returns the number of nodes needed to bootstrap the cluster.
func initialMembers(t testing.TB, set *appsv1.StatefulSet) (n int) {
	t.Helper()
	for _, pair := range podEnv(t, set, set.Name+"-0") {
		switch name, value, _ := strings.Cut(pair, "="); name {
		case "HOLDFAST_PEERS":
			n = max(n, len(strings.Split(value, ",")))
		case "HOLDFAST_FOUNDERS":
			if some, err := strconv.Atoi(value); err != nil {
				t.Error(err)
			} else if some > 0 {
				n = some
			}
		}
	}
	return n
}

// shutdownGrace returns the default of --shutdown-grace, parsed from the help text.
func shutdownGrace(t testing.TB) time.Duration {
	t.Helper()
	out, err := exec.Command(program(t), "serve", "--help").Output()
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile(`(?s)--shutdown-grace.*?default (\w+)`).FindSubmatch(out)
	if m == nil {
		t.Fatalf("no default of --shutdown-grace in:\n%s", out)
	}
	d, err := time.ParseDuration(string(m[1]))
	if err != nil {
		t.Fatal(err)
	}
	return d
}

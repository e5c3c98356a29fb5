//go:build integration

package tests

import (
	"fmt"
	"maps"
	"os/exec"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	certsv1 "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"
	podsecurity "k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/policy"
)

// secureValues turn on TLS, an access file and everything that must then authenticate.
const secureValues = `
tls: {certManager: {enabled: true, createCA: true}}
access: {clients: {ops: {acquire: [helm-test], admin: true}, billing: {acquire: billing/}}}
backup: {enabled: true}
serviceMonitor: {enabled: true, labels: {release: prometheus}}
prometheusRule: {enabled: true, labels: {release: prometheus}}
dashboard: {enabled: true}
`

const everyObject = secureValues + "replicas: 5\nexternal: {enabled: true, domain: locks.example.com}"

// chartVariants together take every branch of the templates.
var chartVariants = map[string]string{
	"default":      "",
	"every object": everyObject,
	"minimal":      "{replicas: 1, http: {enabled: false}, networkPolicy: {enabled: false}, priorityClass: {create: false}, resources: {limits: null}}",
	"own secret":   "{tls: {secretName: nodes}, backup: {enabled: true, storage: {existingClaim: mine}}, serviceMonitor: {enabled: true}}",
	"own issuer":   "{tls: {certManager: {enabled: true, issuerRef: {name: vault, kind: ClusterIssuer}}}, external: {enabled: true, type: NodePort, host: 192.0.2.1}}",
	"own files":    "{tls: {secretName: nodes}, access: {secretName: acl}, operator: {tlsSecretName: ops}, backup: {enabled: true}}",
	"plain access": "{access: {secretName: acl}, operator: {secretName: ops}, settings: {plain-secrets: true}, backup: {enabled: true}, serviceMonitor: {enabled: true}}",
	"quotas": `
tls: {certManager: {enabled: true, createCA: true}}
access:
  revokedCertificates: {billing: 2020-01-31T12:00:00Z, reports: "Jan 31 12:00:00 2020 GMT"}
  defaultQuota: {grants: 2000000, lease: 10m}
  clients: {ops: {admin: true, quota: {bytes: 16MiB, waiters: unlimited}}}
settings: {memory-budget: 512MiB}
`,
	"redis":                 "redisGateway: {enabled: true}",
	"redis with TLS":        secureValues + "redisGateway: {enabled: true}",
	"redis with own secret": "{tls: {secretName: nodes}, redisGateway: {enabled: true, tlsSecretName: mine}, networkPolicy: {clients: [], monitoring: []}}",
	"certificate or secret": secureValues + "settings: {client-cert-or-secret: true}",
	"no checks":             "{check: {enabled: false}, serviceAccount: {name: mine}}",
	"placed": `
commonLabels: {team: locks, app.kubernetes.io/name: other}
serviceAccount: {create: true, annotations: {example.com/role: locks}}
backup: {enabled: true}
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms: [{matchExpressions: [{key: disk, operator: Exists}]}]
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: rack, labelSelector: {matchLabels: {app: db}}}]
`,
	"empty keys": `
affinity:
commonLabels:
serviceAccount:
check:
settings:
extraEnv:
podLabels:
podAnnotations:
nodeSelector:
tolerations:
imagePullSecrets:
access: {clients: }
networkPolicy: {clients: , monitoring: }
dashboard: {enabled: true, labels: , annotations: }
external: {enabled: true, domain: example.com, annotations: , sourceRanges: }
`,
	"customized": `
antiAffinity: soft
image: {repository: "registry.example.com:5000/holdfast", tag: 1234567}
imagePullSecrets: [{name: registry}]
storage: {className: fast, size: 20Gi}
priorityClass: {name: critical}
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Exists}]
podLabels: {team: locks}
podAnnotations: {example.com/owner: locks}
podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}
networkPolicy: {clients: [], monitoring: []}
settings: {max-grants: 2000000, log-format: text, admin-pprof: false, tls-min-version: 1.2}
extraEnv: [{name: GOGC, value: "200"}]
`,
}

// Kubernetes' own admission checks accept every pod at the level "restricted".
func TestChartPodsAreRestricted(t *testing.T) {
	t.Parallel()
	evaluator, err := policy.NewEvaluator(policy.DefaultChecks(), nil)
	if err != nil {
		t.Fatal(err)
	}
	level := podsecurity.LevelVersion{Level: podsecurity.LevelRestricted, Version: podsecurity.LatestVersion()}
	for name, values := range chartVariants {
		for kind, pod := range (helmRelease{values: values}).render(t).pods() {
			if r := policy.AggregateCheckResults(evaluator.EvaluatePod(level, &pod.ObjectMeta, &pod.Spec)); !r.Allowed {
				t.Errorf("%s, %s: %s", name, kind, r.ForbiddenDetail())
			}
			var volumes, mounts []string
			for _, v := range pod.Spec.Volumes {
				volumes = append(volumes, v.Name)
			}
			for _, m := range pod.Spec.Containers[0].VolumeMounts {
				if m.Name != "data" {
					mounts = append(mounts, m.Name)
				}
			}
			if !slices.Equal(volumes, mounts) {
				t.Errorf("%s, %s: has the volumes %v but mounts %v", name, kind, volumes, mounts)
			}
		}
	}
}

// The notes give clients the addresses and the cluster name that the nodes have.
func TestChartNotes(t *testing.T) {
	t.Parallel()
	for name, values := range chartVariants {
		out := helmRelease{name: "locks", namespace: "prod", values: values}.render(t)
		env := envMap(podEnv(t, out.set(t), "locks-holdfast-0"))
		for _, want := range []string{"HOLDFAST_CLUSTER_NAME=" + env["HOLDFAST_CLUSTER_NAME"] + "\n", env["HOLDFAST_ADVERTISE_CLIENT_ADDR"]} {
			if !strings.Contains(out.notes, want) {
				t.Errorf("%s: the notes lack %q:\n%s", name, want, out.notes)
			}
		}
	}
}

// awkwardReleases have names that YAML reads as other types, that are no DNS labels, that are as long as
// Helm allows, and that collide under the usual naming scheme.
var awkwardReleases = []string{
	"holdfast", "a", "a-holdfast", "holdfast-peers", "holdfast-0", "123", "1e3", "true", "null", "v1.2", "v1-2",
	strings.Repeat("x", 36), strings.Repeat("x", 37), strings.Repeat("x", 52) + "a", strings.Repeat("x", 52) + "b",
	strings.Repeat("x.", 26) + "x",
}

// Any release name works in any namespace, and no two releases share an object or a cluster name.
func TestChartNames(t *testing.T) {
	t.Parallel()
	owners := map[string]string{}
	for _, namespace := range []string{"123", strings.Repeat("n", 63)} {
		for _, name := range awkwardReleases {
			release := name + " in " + namespace
			claim := func(what string) {
				if other, ok := owners[what]; ok {
					t.Errorf("%s belongs to both %s and %s", what, other, release)
				}
				owners[what] = release
			}
			out := helmRelease{name: name, namespace: namespace, values: everyObject}.render(t)
			for _, obj := range slices.Concat(out.objects, out.hooks, out.after) {
				m, kind := obj.(metav1.Object), kindOf(obj)
				claim(kind + " " + m.GetNamespace() + "/" + m.GetName())
				if problems := nameProblems(kind, m); len(problems) > 0 || m.GetNamespace() != namespace && kind != "PriorityClass" {
					t.Errorf("%s: %s %s/%s: %v", release, kind, m.GetNamespace(), m.GetName(), problems)
				}
			}
			for _, c := range allOf[*certsv1.Certificate](out.objects) {
				if len(c.Spec.CommonName) > 64 {
					t.Errorf("%s: the common name %s is too long", release, c.Spec.CommonName)
				}
			}
			set := helmRelease{name: name, namespace: namespace, values: "check: {enabled: false}"}.render(t).set(t)
			env := podEnv(t, set, set.Name+"-4")
			claim("the cluster name " + envMap(env)["HOLDFAST_CLUSTER_NAME"])
			checkPodConfig(t, release, env)
		}
	}
}

// nameProblems applies the API server's rules for names and labels, and the controllers' length limits.
func nameProblems(kind string, m metav1.Object) []string {
	problems := validation.IsDNS1123Subdomain(m.GetName())
	if kind != "PriorityClass" {
		problems = validation.IsDNS1035Label(m.GetName())
	}
	if (kind == "StatefulSet" || kind == "CronJob") && len(m.GetName()) > 52 {
		problems = append(problems, "the controller appends 11 characters, and a label has at most 63")
	}
	for _, value := range m.GetLabels() {
		problems = append(problems, content.IsLabelValue(value)...)
	}
	return problems
}

func checkPodConfig(t *testing.T, what string, env []string) {
	t.Helper()
	cmd := exec.Command(program(t), "serve", "--check-config")
	cmd.Env = append(imageEnv(t), env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%s: %v\n%s", what, err, out)
	}
}

func selectorMatches(t *testing.T, s *metav1.LabelSelector, l map[string]string) bool {
	t.Helper()
	selector, err := metav1.LabelSelectorAsSelector(s)
	if err != nil {
		t.Fatal(err)
	}
	return selector.Matches(labels.Set(l))
}

// With two releases in one namespace, each selects its own nodes and no other pod.
func TestChartSelectors(t *testing.T) {
	t.Parallel()
	own := helmRelease{name: "a", values: secureValues}.render(t)
	other := helmRelease{name: "b", values: secureValues}.render(t)
	set := own.set(t).Spec
	selectors := []*metav1.LabelSelector{
		set.Selector,
		set.Template.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution[0].LabelSelector,
		set.Template.Spec.TopologySpreadConstraints[0].LabelSelector,
		oneOf[*policyv1.PodDisruptionBudget](t, own.objects).Spec.Selector,
		&own.policy(t).Spec.PodSelector,
	}
	for _, s := range allOf[*corev1.Service](own.objects) {
		selectors = append(selectors, &metav1.LabelSelector{MatchLabels: s.Spec.Selector})
	}
	monitor := oneOf[*monitoringv1.ServiceMonitor](t, own.objects)
	for release, out := range map[string]chartOutput{"a": own, "b": other} {
		for kind, pod := range out.pods() {
			for _, s := range selectors {
				if got := selectorMatches(t, s, pod.Labels); got != (release == "a" && kind == "StatefulSet") {
					t.Errorf("%v selects the %s of release %s: %v", s.MatchLabels, kind, release, got)
				}
			}
		}
		for _, s := range allOf[*corev1.Service](out.objects) {
			if got := selectorMatches(t, &monitor.Spec.Selector, s.Labels); got != (s.Name == set.ServiceName) {
				t.Errorf("the ServiceMonitor selects %s: %v", s.Name, got)
			}
		}
	}
}

// admittedPorts returns the ports on which a policy admits a pod of its own namespace, "holdfast".
func admittedPorts(t *testing.T, p *networkingv1.NetworkPolicy, pod map[string]string) string {
	t.Helper()
	ports := map[string]bool{}
	for _, rule := range p.Spec.Ingress {
		if len(rule.From) == 0 || slices.ContainsFunc(rule.From, func(peer networkingv1.NetworkPolicyPeer) bool {
			return (peer.PodSelector == nil || selectorMatches(t, peer.PodSelector, pod)) &&
				(peer.NamespaceSelector == nil || selectorMatches(t, peer.NamespaceSelector, map[string]string{corev1.LabelMetadataName: "holdfast"}))
		}) {
			for _, port := range rule.Ports {
				ports[port.Port.StrVal] = true
			}
		}
	}
	return strings.Join(slices.Sorted(maps.Keys(ports)), " ")
}

// A policy that lists no clients still admits the release's own pods, and none of another release.
func TestChartNetworkPolicy(t *testing.T) {
	t.Parallel()
	const values = "{backup: {enabled: true}, networkPolicy: {clients: []}}"
	own := helmRelease{name: "a", values: values}.render(t)
	closed := own.policy(t)
	open := helmRelease{name: "a"}.render(t).policy(t)
	want := map[string]string{"StatefulSet": "admin client http peer", "Pod": "client http", "CronJob": "admin", "Job": "admin", "check": "admin", "leader": "admin", "voters": "admin"}
	for kind, ports := range want {
		if got := admittedPorts(t, closed, own.pods()[kind].Labels); got != ports {
			t.Errorf("the %s may reach %q, want %q", kind, got, ports)
		}
	}
	for kind, pod := range (helmRelease{name: "b", values: values}).render(t).pods() {
		if got := admittedPorts(t, closed, pod.Labels); got != "" {
			t.Errorf("the %s of another release may reach %q", kind, got)
		}
		if got := admittedPorts(t, open, pod.Labels); got != "client http" {
			t.Errorf("by default, the %s of another release may reach %q, want the client ports", kind, got)
		}
	}
}

// Where egress is denied by default, every pod may reach what the nodes may: DNS and the nodes.
func TestChartLetsEveryPodOut(t *testing.T) {
	t.Parallel()
	out := helmRelease{values: chartVariants["redis with TLS"]}.render(t)
	for kind, pod := range out.pods() {
		if !slices.ContainsFunc(allOf[*networkingv1.NetworkPolicy](out.objects), func(p *networkingv1.NetworkPolicy) bool {
			return selectorMatches(t, &p.Spec.PodSelector, pod.Labels) && slices.Contains(p.Spec.PolicyTypes, networkingv1.PolicyTypeEgress) &&
				reflect.DeepEqual(p.Spec.Egress, out.policy(t).Spec.Egress)
		}) {
			t.Errorf("no policy lets the %s out", kind)
		}
	}
}

func TestChartAnnotatesEveryPod(t *testing.T) {
	t.Parallel()
	for kind, pod := range (helmRelease{values: `
backup: {enabled: true}
podAnnotations: {all: "false", own: StatefulSet}
jobPodAnnotations: {own: Job}
redisGateway: {enabled: true, podAnnotations: {own: Deployment}}`}).render(t).pods() {
		want := "Job"
		if kind == "StatefulSet" || kind == "Deployment" {
			want = kind
		}
		if pod.Annotations["all"] != "false" || pod.Annotations["own"] != want {
			t.Errorf("the %s has the annotations %v", kind, pod.Annotations)
		}
	}
}

// A policy applies to the port of the DNS pod, not that of its Service. On OpenShift the two differ.
func TestNetworkPoliciesAllowDNS(t *testing.T) {
	t.Parallel()
	for name, p := range map[string]*networkingv1.NetworkPolicy{
		"chart":     helmRelease{}.render(t).policy(t),
		"manifests": render(t, "kubernetes/plain").policy,
	} {
		var open []string
		for _, rule := range p.Spec.Egress {
			for _, port := range rule.Ports {
				if len(rule.To) == 0 {
					open = append(open, fmt.Sprintf("%s/%s", port.Port, *port.Protocol))
				}
			}
		}
		if want := []string{"53/UDP", "53/TCP", "5353/UDP", "5353/TCP"}; !slices.Equal(open, want) {
			t.Errorf("%s: nodes may connect to %v, want %v", name, open, want)
		}
	}
}

// Each pod advertises the node ports of the Service that selects it.
func TestChartNodePorts(t *testing.T) {
	t.Parallel()
	out := helmRelease{values: "{replicas: 5, external: {enabled: true, type: NodePort, nodePort: 31000}}"}.render(t)
	seen := 0
	for _, s := range allOf[*corev1.Service](out.objects) {
		if s.Spec.Type != corev1.ServiceTypeNodePort {
			continue
		}
		seen++
		pod := s.Spec.Selector["statefulset.kubernetes.io/pod-name"]
		env := podEnv(t, out.set(t), pod)
		checkPodConfig(t, pod, env)
		for _, p := range s.Spec.Ports {
			got := envMap(env)["HOLDFAST_ADVERTISE_"+strings.ToUpper(p.Name)+"_ADDR"]
			if want := fmt.Sprintf("[%s]:%d", machineIP, p.NodePort); got != want {
				t.Errorf("%s advertises %s, want %s", pod, got, want)
			}
		}
	}
	if seen != 5 {
		t.Errorf("%d NodePort Services for five pods", seen)
	}
}

// Nodes accept the address that they advertise with each kind of machine and of external.host.
func TestChartNodePortHosts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ host, machine, want string }{
		{"", "192.0.2.7", "[192.0.2.7]:30421"},
		{"", "2001:db8::7", "[2001:db8::7]:30421"},
		{"locks.example.com", "2001:db8::7", "locks.example.com:30421"},
		{"192.0.2.9", "2001:db8::7", "192.0.2.9:30421"},
		{"2001:db8::9", "192.0.2.7", "[2001:db8::9]:30421"},
	} {
		set := helmRelease{values: nodePortValues(c.host)}.render(t).set(t)
		env := podEnv(t, set, set.Name+"-1")
		for i := range env {
			env[i] = strings.ReplaceAll(env[i], machineIP, c.machine)
		}

		checkPodConfig(t, c.want, env)
		if got := envMap(env)["HOLDFAST_ADVERTISE_CLIENT_ADDR"]; got != c.want {
			t.Errorf("the pod advertises %s, want %s", got, c.want)
		}
	}
}

func TestChartCertifiesExternalHost(t *testing.T) {
	t.Parallel()
	for host, isIP := range map[string]bool{"locks.example.com": false, "cafe": false, "192.0.2.9": true, "2001:DB8::9": true} {
		out := helmRelease{values: secureValues + nodePortValues(host)}.render(t)
		var addresses, names []string
		for _, cert := range allOf[*certsv1.Certificate](out.objects) {
			addresses = append(addresses, cert.Spec.IPAddresses...)
			names = append(names, cert.Spec.DNSNames...)
		}
		if slices.Contains(addresses, host) != isIP || slices.Contains(names, host) == isIP {
			t.Errorf("for %s, the certificates have the addresses %v and the names %v", host, addresses, names)
		}
	}
}

func nodePortValues(host string) string {
	return fmt.Sprintf("external: {enabled: true, type: NodePort, host: %q}", host)
}

// Pods restart for a changed setting, but not for files that they reload or for more nodes.
func TestChartRestartsOnlyForSettings(t *testing.T) {
	t.Parallel()
	before := helmRelease{values: secureValues}.render(t).set(t).Spec.Template
	for values, want := range map[string]bool{
		secureValues + "replicas: 1\nprepareToGrow: true":          false,
		secureValues + "replicas: 1":                               true,
		secureValues + "replicas: 5":                               false,
		strings.Replace(secureValues, "billing/", "invoices/", 1):  false,
		secureValues + "settings: {max-sessions: 100}":             true,
		secureValues + "resources: {limits: {memory: 2147483648}}": true,
	} {
		after := helmRelease{values: values}.render(t).set(t).Spec.Template
		if got := !reflect.DeepEqual(before, after); got != want {
			t.Errorf("pods restart: %v, want %v, with%s", got, want, values)
		}
	}
}

// A Job cannot be updated, and one that has failed makes Helm 4's --wait fail. So each upgrade replaces the
// backup Job, and so does a changed spec under tools that always render revision 1.
func TestChartRenamesChangedJob(t *testing.T) {
	t.Parallel()
	name := func(revision int, values string) string {
		r := helmRelease{values: "backup: {enabled: true}\n" + values, revision: revision}
		return oneOf[*batchv1.Job](t, r.render(t).objects).Name
	}
	if name(1, "") == name(1, "image: {tag: v2}") || name(1, "") != name(1, "antiAffinity: soft") {
		t.Error("the Job's name does not follow its spec")
	}
	if name(1, "") == name(2, "") {
		t.Error("an upgrade keeps the previous revision's Job")
	}
}

// The manual's values for one machine leave a machine with two CPUs and 2 GiB half free for the control plane.
func TestChartFitsOneMachine(t *testing.T) {
	t.Parallel()
	values := regexp.MustCompile("antiAffinity: soft\n[^`]*").FindString(read(t, installPage))
	if values == "" {
		t.Fatal("the manual has no values for one machine")
	}
	set := helmRelease{values: values}.render(t).set(t)
	n, requests := int64(*set.Spec.Replicas), set.Spec.Template.Spec.Containers[0].Resources.Requests
	if n*requests.Cpu().MilliValue() > 1000 || n*requests.Memory().Value() > 1<<30 {
		t.Errorf("%d pods request %v CPUs and %v each", n, requests.Cpu(), requests.Memory())
	}
}

// A backup tool copies a release's objects as they are. No pod of the copy may lead to the original.
func TestChartCopyStaysInItsNamespace(t *testing.T) {
	t.Parallel()
	pods := helmRelease{namespace: "prod", values: "{backup: {enabled: true}, redisGateway: {enabled: true}}"}.render(t).pods()
	for _, kind := range []string{"StatefulSet", "Deployment", "CronJob", "Job"} {
		env := taskEnv(t, "copy", pods[kind].Spec)
		text := expand(t, strings.Join(slices.Concat(env, pods[kind].Spec.Containers[0].Args), " "), envMap(env))
		if strings.Contains(text, ".prod.svc") || !strings.Contains(text, ".copy.svc") {
			t.Errorf("the %s has %s", kind, text)
		}
		if got := envMap(env)["HOLDFAST_PEER_NAMESPACE"]; kind == "StatefulSet" && got != "copy" {
			t.Errorf("the nodes state the namespace %q", got)
		}
	}
}

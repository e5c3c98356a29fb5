//go:build integration

package tests

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

func TestChartRejectsMistakes(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]string{
		"replicas: 2": "'/replicas': value must be one of 1, 3, 5",
		"{tls: {secretName: nodes}, redisGateway: {enabled: true}}": "redisGateway.tlsSecretName is missing",
		"settings: {no-grants-until: 2026-01-31T03:15}":             "/settings/no-grants-until",
		"replicaCount: 3":                              "'replicaCount' not allowed",
		"backup: {enable: true}":                       "'enable' not allowed",
		"backup: {schedule: hourly}":                   "/backup/schedule",
		"antiAffinity: preferred":                      "one of 'hard', 'soft'",
		"storage: {size: 10GB}":                        "/storage/size",
		"image: {repository: 'holdfast:v1'}":           "/image/repository",
		"resources: {limit: {memory: 1Gi}}":            "'limit' not allowed",
		"resources: {limits: {memory: 512m}}":          "/resources/limits/memory",
		"resources: {limits: {memory: 512}}":           "give it a unit",
		"settings: {max-session: 5}":                   "'max-session' not allowed",
		"settings: {log-level: verbose}":               "one of 'debug', 'info', 'warn', 'error'",
		"settings: {tls-min-version: 1.1}":             "/settings/tls-min-version",
		"affinity: {nodeAfinity: {}}":                  "'nodeAfinity' not allowed",
		"serviceAccount: {annotations: {a: b}}":        "set serviceAccount.create=true",
		"clusterName: my locks":                        "/clusterName",
		"fullnameOverride: " + strings.Repeat("x", 46): "/fullnameOverride",
		"external: {enabled: true}":                    "external.domain is empty",
		"external: {host: 'locks.example.com:7420'}":   "/external/host",
		"external: {host: '192.0.2.1:7420'}":           "/external/host",
		"external: {host: '[2001:db8::1]'}":            "/external/host",
		"external: {host: 'fe80::1%eth0'}":             "/external/host",
		"external: {nodePort: 30001}":                  "/external/nodePort",

		"tls: {certManager: {enabled: true}}":                                          "cert-manager needs an issuer",
		"tls: {certManager: {createCA: true}}":                                         "set tls.certManager.enabled=true",
		"tls: {secretName: s, certManager: {enabled: true, createCA: true}}":           "choose one source of certificates",
		"tls: {certManager: {enabled: true, createCA: true, issuerRef: {name: mine}}}": "choose one issuer",
		secureValues + "external: {enabled: true, type: NodePort}":                     "set external.host",
		secureValues + "operator: {name: admin}":                                       "add admin: {acquire: [helm-test], admin: true}",

		"access: {clients: {ops: {aquire: [a]}}}":                "'aquire' not allowed",
		"access: {clients: {ops: {admin: true}}, secretName: s}": "choose one source of the access file",
		"access: {secretName: s}":                                "an access file needs TLS",
		"{access: {secretName: s}, tls: {secretName: s}}":        "set operator.tlsSecretName",
		"operator: {tlsSecretName: s}":                           "TLS is off",

		"access: {secretName: s, revokedCertificates: {a: 2020-01-31}}":   "no effect without access.clients",
		"settings: {client-cert-or-secret: true}":                         "needs TLS and an access file",
		"{settings: {client-cert-or-secret: true}, tls: {secretName: s}}": "needs TLS and an access file",

		"extraEnv: [{name: HOLDFAST_LOG_FORMAT, value: text}]":           "extraEnv repeats the variable HOLDFAST_LOG_FORMAT",
		"extraEnv: [{name: GOMEMLIMIT, value: 1GiB}]":                    "extraEnv repeats the variable GOMEMLIMIT",
		"extraEnv: [{name: A, value: a}, {name: A, value: b}]":           "extraEnv repeats the variable A",
		secureValues + "extraEnv: [{name: HOLDFAST_TLS_CA, value: /ca}]": "extraEnv repeats the variable HOLDFAST_TLS_CA",
	} {
		if _, err := (helmRelease{values: values}).template(t); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\ngot %v, want an error with %q", values, err, want)
		}
	}
}

func TestChartGuardsUpgrades(t *testing.T) {
	t.Parallel()
	const dirSetting, dirVariable = "settings: {data-dir: /var/lib/holdfast/a}", "extraEnv: [{name: HOLDFAST_DATA_DIR, value: /var/lib/holdfast/a}]"
	for _, c := range []struct {
		from  string
		ready int // pods
		to    string
		want  string // in the error; empty if the upgrade is allowed
	}{
		{"", 3, "", ""},
		{"", 3, "replicas: 5", ""},
		{"", 3, "clusterName: other", "set clusterName=holdfast.holdfast"},
		{"clusterName: mine", 3, "", "set clusterName=mine"},
		{"replicas: 1", 1, "replicas: 1", ""},
		{"replicas: 1", 1, "replicas: 3", "first with replicas=1 and prepareToGrow=true"},
		{"replicas: 1", 1, "{replicas: 1, prepareToGrow: true}", ""},
		{"replicas: 5", 5, "replicas: 3", "member remove holdfast-4"},
		{"replicas: 5", 4, "replicas: 3", "member remove holdfast-3"},
		{"replicas: 5", 3, "replicas: 3", ""},
		{"", 2, "replicas: 1", "member remove holdfast-1"},
		{"", 1, "replicas: 1", ""},
		{"", 0, dirSetting, ""},
		{dirSetting, 3, dirSetting, ""},
		{dirSetting, 0, "settings: {data-dir: /var/lib/holdfast/b}", ""},
		{dirSetting, 3, "settings: {founders: 3}", "set settings.data-dir=/var/lib/holdfast/a"},
		{dirSetting, 3, "settings: {data-dir: ''}", "set settings.data-dir=/var/lib/holdfast/a"},
		{dirSetting, 0, "", "set settings.data-dir=/var/lib/holdfast/a"},
		{dirSetting, 3, "settings: {data-dir: /var/lib/holdfast}", ""},
		{dirVariable, 3, dirVariable, ""},
		{dirVariable, 3, "", "set settings.data-dir=/var/lib/holdfast/a"},
	} {
		before := helmRelease{values: c.from}.render(t)
		live := append(before.objects, nodePods(before.set(t), c.ready)...)
		_, err := helmRelease{values: c.to, live: live}.template(t)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("from %q with %d ready pods to %q: got %v, want %q", c.from, c.ready, c.to, err, c.want)
		}
	}
}

// A release does not start fewer pods than the cluster on its old volumes may have voters.
func TestChartGuardsOldClaims(t *testing.T) {
	t.Parallel()
	const uninstalled = -1
	for _, c := range []struct {
		running  int32 // the replicas of the live StatefulSet
		claims   []int
		replicas int
		want     string // in the error; empty if the release is allowed
	}{
		{uninstalled, []int{0, 1, 2}, 3, ""},
		{uninstalled, []int{0, 1, 2}, 5, ""},
		{uninstalled, []int{0, 1, 2, 3, 4}, 5, ""},
		{uninstalled, []int{0, 1, 2}, 1, "set replicas=3"},
		{uninstalled, []int{0, 1}, 1, "the claim data-holdfast-1"},
		{uninstalled, []int{0, 1, 2, 3, 4}, 1, "set replicas=5"},
		{uninstalled, []int{0, 1, 2, 3}, 3, "set replicas=5"},
		{uninstalled, []int{0, 1, 2, 4}, 3, "the claim data-holdfast-4"},
		{0, []int{0, 1, 2, 3, 4}, 3, ""}, // a recovery, some time after scaling down
		{0, []int{2}, 3, ""},
		{3, []int{0, 1, 2, 3, 4}, 3, ""}, // after scaling down
	} {
		set := helmRelease{}.render(t).set(t)
		var live []runtime.Object
		if c.running != uninstalled {
			set.Spec.Replicas = &c.running
			live = append(live, set)
		}
		for _, i := range c.claims {
			name := fmt.Sprintf("%s-%s-%d", set.Spec.VolumeClaimTemplates[0].Name, set.Name, i)
			live = append(live, &corev1.PersistentVolumeClaim{
				TypeMeta:   metav1.TypeMeta{Kind: "PersistentVolumeClaim"},
				ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: set.Namespace},
			})
		}
		_, err := helmRelease{values: fmt.Sprint("replicas: ", c.replicas), live: live}.template(t)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestChartEnvironment(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]string{
		"resources: {limits: {memory: 512Mi}}":         "GOMEMLIMIT=450MiB",
		"resources: {limits: {memory: 1.5Gi}}":         "GOMEMLIMIT=1350MiB",
		"resources: {limits: {memory: 644245094400m}}": "GOMEMLIMIT=539MiB",
		"resources: {limits: {memory: '2e9'}}":         "GOMEMLIMIT=1676MiB",
		"resources: {limits: {memory: '+.2E+10'}}":     "GOMEMLIMIT=1676MiB",
		"resources: {limits: {memory: 2000000k}}":      "GOMEMLIMIT=1676MiB",
		"resources: {limits: {memory: 524288Ki}}":      "GOMEMLIMIT=450MiB",
		"resources: {limits: {memory: .5Gi}}":          "GOMEMLIMIT=450MiB",
		"resources: {limits: {memory: 1Ei}}":           "GOMEMLIMIT=966367641600MiB",
		"resources: {limits: {memory: 2G}}":            "GOMEMLIMIT=1676MiB",
		"resources: {limits: {memory: 2147483648}}":    "GOMEMLIMIT=1800MiB",
		"settings: {founders: 0}":                      "HOLDFAST_FOUNDERS=0",
		chartVariants["customized"]:                    "HOLDFAST_MAX_GRANTS=2000000",
		chartVariants["minimal"]:                       "HOLDFAST_PEERS=holdfast-0=holdfast-0.holdfast-peers:7421",

		// Without quotes, these are timestamps in YAML.
		"settings: {no-grants-until: 2026-01-31T03:15:00Z}":      "HOLDFAST_NO_GRANTS_UNTIL=2026-01-31T03:15:00Z",
		"settings: {no-grants-until: 2026-01-31 04:15:00+01:00}": "HOLDFAST_NO_GRANTS_UNTIL=2026-01-31 04:15:00+01:00",
	} {
		set := helmRelease{values: values}.render(t).set(t)
		env := podEnv(t, set, "holdfast-0")
		if !slices.Contains(env, want) || len(envMap(env)) != len(env) {
			t.Errorf("%s\nwant %s and no duplicates in %v", values, want, env)
		}
		checkPodConfig(t, values, env)
		if r := set.Spec.Template.Spec.Containers[0].Resources; !r.Requests.Memory().Equal(*r.Limits.Memory()) {
			t.Errorf("%s\nthe memory request differs from the limit: %v", values, r)
		}
	}
}

// The schema lists every flag of "holdfast serve" under "settings", except those that other values set.
func TestChartSchemaListsSettings(t *testing.T) {
	t.Parallel()
	var schema struct {
		Properties struct {
			Settings struct{ Properties map[string]any }
		}
	}
	if err := json.Unmarshal([]byte(read(t, chartDir+"/values.schema.json")), &schema); err != nil {
		t.Fatal(err)
	}
	listed := schema.Properties.Settings.Properties
	reserved := regexp.MustCompile(`^(config|node-id|cluster-name|peers|(peer|admin|http|advertise-peer)-addr|access-file|\w+-tls-\w+)$`)
	_, serve, _ := strings.Cut(read(t, "../docs/reference/cli.md"), "\n### holdfast serve\n")
	serve, _, _ = strings.Cut(serve, "\n### ")
	for _, m := range regexp.MustCompile("`--([a-z-]+)` \\| `HOLDFAST_").FindAllStringSubmatch(serve, -1) {
		if _, ok := listed[m[1]]; !ok && !reserved.MatchString(m[1]) {
			t.Errorf("add %s to the settings in %s/values.schema.json", m[1], chartDir)
		}
		delete(listed, m[1])
	}
	if len(listed) > 0 {
		t.Errorf("the schema lists settings that do not exist: %v", slices.Sorted(maps.Keys(listed)))
	}
}

// Every values file in the chart's README and on the installation's page renders.
func TestChartReadmeExamples(t *testing.T) {
	t.Parallel()
	examples := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(read(t, chartDir+"/README.md")+read(t, installPage), -1)
	if len(examples) == 0 {
		t.Fatal("the README has no examples")
	}
	for _, m := range examples {
		helmRelease{values: m[1]}.render(t)
	}
}

// A quota rejects every pod that does not state the resources which it limits.
func TestChartFitsResourceQuota(t *testing.T) {
	t.Parallel()
	values := strings.NewReplacer("backup: {", "backup: {enabled: true, ", "redisGateway: {", "redisGateway: {enabled: true, ").
		Replace(example(t, chartDir+"/README.md", "## Resource quotas", "yaml"))
	for kind, pod := range (helmRelease{values: values}).render(t).pods() {
		r := pod.Spec.Containers[0].Resources
		if r.Requests.Cpu().IsZero() || r.Requests.Memory().IsZero() || r.Limits.Cpu().IsZero() || r.Limits.Memory().IsZero() {
			t.Errorf("%s requests %v and is limited to %v", kind, r.Requests, r.Limits)
		}
	}
}

// example returns the first code block in a language that follows a heading of a page.
func example(t testing.TB, page, heading, language string) string {
	t.Helper()
	_, section, _ := strings.Cut(read(t, page), "\n"+heading+"\n")
	_, block, _ := strings.Cut(section, "```"+language+"\n")
	block, _, found := strings.Cut(block, "```")
	if !found {
		t.Fatalf("%s has no %s example under %q", page, language, heading)
	}
	return block
}

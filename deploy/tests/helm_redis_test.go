//go:build integration

package tests

import (
	"crypto/tls"
	"crypto/x509"
	"os/exec"
	"slices"
	"strings"
	"testing"

	certsv1 "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
)

func TestChartRedisGateway(t *testing.T) {
	t.Parallel()
	if _, on := (helmRelease{}).render(t).pods()["Deployment"]; on {
		t.Error("the gateway is on by default")
	}
	// Callers act under the gateway's certificate only if they have one themselves.
	for variant, want := range map[string]bool{"redis": false, "redis with TLS": false, "redis with own secret": true} {
		out := helmRelease{values: chartVariants[variant]}.render(t)
		pod := out.pods()["Deployment"]
		args := pod.Spec.Containers[0].Args
		if slices.Contains(args, "--share-identity") != want || strings.Contains(strings.Join(args, " "), "--listen-tls-ca") != want {
			t.Errorf("%s: the arguments are %q", variant, args)
		}
		for _, s := range allOf[*corev1.Service](out.objects) {
			if routed := s.Spec.Selector["app.kubernetes.io/name"] == pod.Labels["app.kubernetes.io/name"]; routed != (s.Name == "holdfast-redis") {
				t.Errorf("%s: the Service %s routes to the gateway: %v", variant, s.Name, routed)
			}
		}
		for _, p := range allOf[*networkingv1.NetworkPolicy](out.objects) {
			if ports := admittedPorts(t, p, pod.Labels); p.Name == "holdfast" && ports != "client http" {
				t.Errorf("%s: the gateway may reach %q", variant, ports)
			}
		}
	}
}

// Nodes and gateways are evicted one at a time. Kubernetes refuses to evict a pod that has two budgets.
func TestChartDisruptionBudgets(t *testing.T) {
	t.Parallel()
	out := helmRelease{values: chartVariants["redis"]}.render(t)
	for _, kind := range []string{"StatefulSet", "Deployment"} {
		budgets := slices.DeleteFunc(allOf[*policyv1.PodDisruptionBudget](out.objects), func(b *policyv1.PodDisruptionBudget) bool {
			return !selectorMatches(t, b.Spec.Selector, out.pods()[kind].Labels)
		})
		if len(budgets) != 1 || budgets[0].Spec.MaxUnavailable.IntValue() != 1 {
			t.Errorf("the %s has the budgets %v", kind, budgets)
		}
	}
}

// The README's commands give the gateways a certificate from the nodes' CA, like the one that cert-manager would issue.
func TestChartGatewayCertificate(t *testing.T) {
	t.Parallel()
	const readme = chartDir + "/README.md"
	script := `holdfast() { "$0" "$@"; }; kubectl() { :; }; ` + example(t, installPage, ownCertificatesHeading, "sh") +
		"cp certs/ca.pem nodes-ca.pem\n" + example(t, readme, "## Redis gateway", "sh")
	cmd := exec.Command("sh", "-ec", script, program(t))
	cmd.Dir = t.TempDir()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	pair, err := tls.LoadX509KeyPair(cmd.Dir+"/certs/gateway.pem", cmd.Dir+"/certs/gateway-key.pem")
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(read(t, cmd.Dir+"/nodes-ca.pem")))

	release := helmRelease{name: "locks", namespace: "locks", values: chartVariants["redis with TLS"]}
	issued := allOf[*certsv1.Certificate](release.render(t).objects)
	gateway := slices.IndexFunc(issued, func(c *certsv1.Certificate) bool { return c.Name == "locks-holdfast-redis" })
	for _, name := range issued[gateway].Spec.DNSNames {
		for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
			if _, err := pair.Leaf.Verify(x509.VerifyOptions{DNSName: name, Roots: roots, KeyUsages: []x509.ExtKeyUsage{usage}}); err != nil {
				t.Error(err)
			}
		}
	}
}

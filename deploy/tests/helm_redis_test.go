package tests

import (
	"slices"
	"strings"
	"testing"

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

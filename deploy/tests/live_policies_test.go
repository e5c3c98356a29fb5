//go:build integration && nightly && kubernetes

package tests

import "strings"

// managedValues has the label that the policy requires, and an anti-affinity term by another of the nodes' labels. The term
// spares the StatefulSet's own pods, so that one machine is enough. A placeholder with that label would repel the survivor.
const managedValues = `
commonLabels: {team: payments}
podLabels: {tier: data}
resources: {requests: {memory: 0.3Gi}, limits: {memory: 0.6Gi}} # which the API server stores in thousandths of a byte
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: {tier: data}
          matchExpressions: [{key: statefulset.kubernetes.io/pod-name, operator: DoesNotExist}]
`

// policies apply only to the namespace that replaces NAME.
const policies = `
apiVersion: v1
kind: LimitRange
metadata: {name: minimum, namespace: locks}
spec:
  limits: [{type: Container, min: {cpu: 10m, memory: 16Mi}}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: NAME}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
  validations:
    - {expression: "has(object.metadata.labels) && 'team' in object.metadata.labels", message: every pod needs a team}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: NAME}
spec:
  policyName: NAME
  validationActions: [Deny]
  matchResources:
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: NAME}}
`

// enforcePolicies returns once each policy denies a pod.
func enforcePolicies(r *liveRelease) {
	r.write("policies.yaml", r.edit(policies, "NAME", r.prefix+"locks"))
	r.t.Cleanup(func() { r.run("kubectl delete --ignore-not-found -f policies.yaml") })
	r.run("kubectl create -f policies.yaml")

	const tryPod = "kubectl -n $ns run probe --image=probe --dry-run=server "
	r.await(tryPod, "every pod needs a team")
	r.await(tryPod+`--labels=team=payments --override-type=strategic \
		--overrides='{"spec": {"containers": [{"name": "probe", "resources": {"requests": {"cpu": "0"}}}]}}'`, "minimum cpu usage")
}

func recoverUnderPolicies(r *liveRelease) {
	losePods(r, "$name-1 $name-2")
	r.fails(recoverWith(r, ""), "these volumes could not be examined")
	out := timeRecovery(r, recoverWith(r, "--lost $name-1,$name-2"))
	if strings.Contains(out, "reserve the machine") {
		r.t.Fatal("the placeholder was denied")
	}
	applyPrinted(r, out)
	setAsidePrinted(r, out, "data-$name-1 data-$name-2", "3")
}

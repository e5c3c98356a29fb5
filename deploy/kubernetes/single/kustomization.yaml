# A single node, for evaluation on one machine. Its state is not replicated. To grow the cluster, switch
# to kubernetes/plain: apply it with a count of 1, then with a count of 3 once the node has restarted.
# Do not apply this kustomization afterwards: it would leave one node of three, without a quorum.
#
# It has HOLDFAST_INSECURE from kubernetes/plain: every pod can take or release any lock.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../plain
replicas:
  - name: holdfast
    count: 1
patches:
  - target:
      kind: StatefulSet
      name: holdfast
    patch: |-
      apiVersion: apps/v1
      kind: StatefulSet
      metadata:
        name: holdfast
      spec:
        template:
          spec:
            containers:
              - name: holdfast
                env:
                  - name: HOLDFAST_PEERS
                    value: holdfast-0=holdfast-0.holdfast-peers:7421
                  - name: HOLDFAST_FOUNDERS
                    value: "0"

# kubernetes/tls for clients outside the Kubernetes cluster: each pod has a load balancer and advertises
# its DNS name. Replace holdfast.example.com with your domain, and follow "Clients outside the cluster" in
# docs/kubernetes.md: the names must resolve and be in the certificates before you apply this.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: holdfast
resources:
  - ../tls # or ../cert-manager
  - services.yaml
  - networkpolicy.yaml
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
                  # Kustomize moves patched variables to the front, and this one must precede its uses.
                  - name: HOLDFAST_NODE_ID
                  - name: HOLDFAST_ADVERTISE_CLIENT_ADDR
                    value: $(HOLDFAST_NODE_ID).holdfast.example.com:7420
                  - name: HOLDFAST_ADVERTISE_HTTP_ADDR
                    value: $(HOLDFAST_NODE_ID).holdfast.example.com:7423
                  # This name has the address of every pod, so commands in a pod need no redirect.
                  - name: HOLDFAST_ENDPOINTS
                    value: holdfast-peers:7420
  - target: # matches only with ../cert-manager
      kind: Certificate
      name: holdfast-nodes
    patch: |-
      - op: add
        path: /spec/dnsNames/-
        value: "*.holdfast.example.com"

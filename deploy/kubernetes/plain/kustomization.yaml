# Three nodes without authentication:
#
#   kubectl apply -k deploy/kubernetes/plain
#   kubectl -n holdfast exec holdfast-0 -- /holdfast init   # only for a new cluster, once the pod runs
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: holdfast
resources:
  - namespace.yaml
  - priorityclass.yaml
  - ../base
replicas:
  - name: holdfast
    count: 3 # change it here: the next apply undoes "kubectl scale"
images:
  - name: holdfast
    newName: holdfast # the image name in your registry
    newTag: latest # prefer one tag per version: hosts keep their cached copy of "latest"
patches:
  # Not in the base, because Kubernetes rejects pods whose class does not exist. To use a class that your
  # administrator provides, name it here and remove priorityclass.yaml above.
  - target:
      kind: StatefulSet
      name: holdfast
    patch: |-
      - op: add
        path: /spec/template/spec/priorityClassName
        value: holdfast
  # No authentication: every pod that the network policy admits can take or release any lock, and read all of
  # them. For production, use kubernetes/tls or kubernetes/cert-manager, which remove this variable.
  - target:
      kind: StatefulSet
      name: holdfast
    patch: |-
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: HOLDFAST_INSECURE, value: "true"}

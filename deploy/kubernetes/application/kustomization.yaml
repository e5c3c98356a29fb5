# An application that uses the secured Helm release "locks" from another namespace. README.md has the steps.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: billing
resources:
  - cronjob.yaml
  - deployment.yaml
images:
  - name: billing # built with the Dockerfile in this directory
    newName: registry.example.com/billing
    newTag: "VERSION"
configMapGenerator:
  - name: holdfast-client
    literals:
      # "helm -n locks get notes locks" prints the first two.
      - HOLDFAST_CLUSTER_NAME=locks.locks
      - HOLDFAST_ENDPOINTS=locks-holdfast-0.locks-holdfast-peers.locks.svc:7420,locks-holdfast-1.locks-holdfast-peers.locks.svc:7420,locks-holdfast-2.locks-holdfast-peers.locks.svc:7420
      - HOLDFAST_TLS_CA=/etc/holdfast/ca.crt
      - HOLDFAST_SECRET_FILE=/etc/holdfast/secret

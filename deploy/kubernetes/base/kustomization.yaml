# The nodes refuse to start until an overlay gives them TLS, as kubernetes/tls does, or sets HOLDFAST_INSECURE, as
# kubernetes/plain does.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - statefulset.yaml
  - services.yaml
  - configmap.yaml
  - disruptionbudget.yaml
  - networkpolicy.yaml

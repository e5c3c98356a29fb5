# kubernetes/tls with certificates issued and renewed by cert-manager (https://cert-manager.io):
#
#   kubectl apply -k deploy/kubernetes/cert-manager
#   kubectl -n holdfast exec holdfast-0 -- /holdfast init   # only for a new cluster, once the pod runs
#
# Nodes reload renewed certificates without a restart. Clients need a certificate from the same issuer;
# see "ops" in certificates.yaml for an example.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: holdfast
resources:
  - ../tls
  - certificates.yaml
patches:
  - target:
      kind: StatefulSet
      name: holdfast
    # All nodes share one certificate, mounted under the file name that each node expects.
    patch: |-
      - op: replace
        path: /spec/template/spec/volumes/0/secret
        value:
          secretName: holdfast-nodes
          defaultMode: 0440
          items:
            - {key: ca.crt, path: ca.pem}
            - {key: tls.crt, path: holdfast-0.pem}
            - {key: tls.key, path: holdfast-0-key.pem}
            - {key: tls.crt, path: holdfast-1.pem}
            - {key: tls.key, path: holdfast-1-key.pem}
            - {key: tls.crt, path: holdfast-2.pem}
            - {key: tls.key, path: holdfast-2-key.pem}
            - {key: tls.crt, path: holdfast-3.pem}
            - {key: tls.key, path: holdfast-3-key.pem}
            - {key: tls.crt, path: holdfast-4.pem}
            - {key: tls.key, path: holdfast-4-key.pem}
  - target:
      kind: ConfigMap
      name: holdfast-backup-credentials
    patch: |-
      - op: replace
        path: /data
        value:
          HOLDFAST_TLS_CA: /etc/holdfast/tls/ca.crt
          HOLDFAST_TLS_CERT: /etc/holdfast/tls/tls.crt
          HOLDFAST_TLS_KEY: /etc/holdfast/tls/tls.key

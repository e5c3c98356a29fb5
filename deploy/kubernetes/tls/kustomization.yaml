# kubernetes/plain with mutual TLS on the client and peer ports: both require a certificate from the
# cluster's CA. First create the certificates and store them in a secret, without the CA's private key:
#
#   hosts='holdfast,holdfast.holdfast,holdfast.holdfast.svc,holdfast.holdfast.svc.cluster.local'
#   hosts=$hosts',holdfast-peers,holdfast-peers.holdfast,holdfast-peers.holdfast.svc,holdfast-peers.holdfast.svc.cluster.local'
#   hosts=$hosts',*.holdfast-peers.holdfast,*.holdfast-peers.holdfast.svc,*.holdfast-peers.holdfast.svc.cluster.local'
#   # with kubernetes/external: hosts=$hosts',*.holdfast.example.com'
#   holdfast certs certs --clients ops --hosts "$hosts" \
#     --peers holdfast-0=holdfast-0.holdfast-peers,holdfast-1=holdfast-1.holdfast-peers,holdfast-2=holdfast-2.holdfast-peers,holdfast-3=holdfast-3.holdfast-peers,holdfast-4=holdfast-4.holdfast-peers
#   kubectl create namespace holdfast
#   kubectl -n holdfast create secret generic holdfast-tls --from-file=certs/ca.pem $(printf -- '--from-file=%s ' certs/holdfast-*.pem) \
#     --dry-run=client -o yaml | kubectl apply -f -
#   kubectl apply -k deploy/kubernetes/tls
#   kubectl -n holdfast exec holdfast-0 -- /holdfast init   # only for a new cluster, once the pod runs
#
# The names are those of both Services and of the pods, in each form that cluster DNS resolves. Replace
# cluster.local if your cluster has another domain.
#
# The admin port gives other pods only the probes, metrics and status. Nodes reload a changed secret without a
# restart, so to renew the certificates, run "holdfast certs" and "create secret" again. A peer port
# cannot serve both TLS and plaintext: to enable TLS in a running cluster, "kubectl scale" to 0 and then
# apply.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../plain
patches:
  - target:
      kind: StatefulSet
      name: holdfast
    # Without this variable of kubernetes/plain, a node that lacks one of the settings below refuses to start.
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
                  - name: HOLDFAST_INSECURE
                    $patch: delete
  - target:
      kind: StatefulSet
      name: holdfast
    # These variables are appended after the base's, because they refer to its HOLDFAST_NODE_ID.
    # Lock commands in the pod, such as "query" and "ping", take their certificate from HOLDFAST_CLIENT_TLS_*.
    patch: |-
      - op: add
        path: /spec/template/spec/volumes
        value:
          - name: tls
            secret:
              secretName: holdfast-tls
              defaultMode: 0440
      - op: add
        path: /spec/template/spec/containers/0/volumeMounts/-
        value: {name: tls, mountPath: /etc/holdfast/tls, readOnly: true}
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: HOLDFAST_CLIENT_TLS_CERT, value: /etc/holdfast/tls/$(HOLDFAST_NODE_ID).pem}
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: HOLDFAST_CLIENT_TLS_KEY, value: /etc/holdfast/tls/$(HOLDFAST_NODE_ID)-key.pem}
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: HOLDFAST_CLIENT_TLS_CA, value: /etc/holdfast/tls/ca.pem}
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: HOLDFAST_PEER_TLS_CERT, value: /etc/holdfast/tls/$(HOLDFAST_NODE_ID).pem}
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: HOLDFAST_PEER_TLS_KEY, value: /etc/holdfast/tls/$(HOLDFAST_NODE_ID)-key.pem}
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: HOLDFAST_PEER_TLS_CA, value: /etc/holdfast/tls/ca.pem}
  - target:
      kind: ConfigMap
      name: holdfast-backup-credentials
    # The backup job presents a node's certificate.
    patch: |-
      - op: add
        path: /data
        value:
          HOLDFAST_TLS_CA: /etc/holdfast/tls/ca.pem
          HOLDFAST_TLS_CERT: /etc/holdfast/tls/holdfast-0.pem
          HOLDFAST_TLS_KEY: /etc/holdfast/tls/holdfast-0-key.pem

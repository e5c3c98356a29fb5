# Restricts traffic to and from the nodes. Probes and "kubectl port-forward" originate on the pod's host
# and are not subject to this policy.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: holdfast
spec:
  podSelector: &nodes
    matchLabels:
      app.kubernetes.io/name: holdfast
  policyTypes: [Ingress, Egress]
  ingress:
    # Clients: every pod in the Kubernetes cluster. To tighten this, select your client pods here.
    - ports:
        - port: client
        - port: http
      from:
        - namespaceSelector: {}
    # Traffic between the nodes, including commands run inside their pods.
    - ports:
        - port: peer
        - port: admin
      from:
        - podSelector: *nodes
    # Prometheus: any pod in the monitoring namespace. With HOLDFAST_INSECURE, the admin port
    # shows every lock, so keep other pods away from it.
    - ports:
        - port: admin
      from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
  egress:
    - to:
        - podSelector: *nodes
    - ports: # DNS; OpenShift's DNS pods listen on 5353
        - port: 53
          protocol: UDP
        - port: 53
          protocol: TCP
        - port: 5353
          protocol: UDP
        - port: 5353
          protocol: TCP

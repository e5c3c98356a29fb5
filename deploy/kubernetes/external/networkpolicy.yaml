# Admits any source to the two client ports, in addition to the base policy. Traffic from a load balancer
# or a node port arrives with a machine's address, so a policy cannot tell clients apart. The Services'
# source ranges and the client certificates do that.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: holdfast-external
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: holdfast
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: client
        - port: http

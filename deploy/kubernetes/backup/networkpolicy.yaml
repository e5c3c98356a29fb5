# Allows the backup job to reach the nodes' admin port, in addition to the base policy.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: holdfast-backup
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: holdfast
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: admin
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: holdfast-backup

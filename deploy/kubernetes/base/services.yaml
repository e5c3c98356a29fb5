# Headless service for the nodes' DNS names. The names must resolve before a node is ready, because a
# node becomes ready by contacting its peers.
apiVersion: v1
kind: Service
metadata:
  name: holdfast-peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: holdfast
  ports:
    - name: client
      port: 7420
      targetPort: client
    - name: peer
      port: 7421
      targetPort: peer
    - name: admin
      port: 7422
      targetPort: admin
    - name: http
      port: 7423
      targetPort: http
---
# A single client address: holdfast.NAMESPACE.svc:7420, or :7423 for HTTP. Any ready node redirects
# clients to the leader. Clients that list each pod instead avoid being routed
# to a pod whose host has just failed.
apiVersion: v1
kind: Service
metadata:
  name: holdfast
spec:
  selector:
    app.kubernetes.io/name: holdfast
  ports:
    - name: client
      port: 7420
      targetPort: client
    - name: http
      port: 7423
      targetPort: http

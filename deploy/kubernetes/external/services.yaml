# One load balancer per pod, because clients must be able to reach the leader in particular. For five
# nodes, add holdfast-3 and holdfast-4. Add your provider's annotation for an internal load balancer.
apiVersion: v1
kind: Service
metadata:
  name: holdfast-0-external
spec:
  type: LoadBalancer
  loadBalancerSourceRanges: [10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16, 100.64.0.0/10] # include the pods
  publishNotReadyAddresses: true # a node can become the leader before its next readiness probe
  selector:
    app.kubernetes.io/name: holdfast
    statefulset.kubernetes.io/pod-name: holdfast-0
  ports:
    - {name: client, port: 7420, targetPort: client}
    - {name: http, port: 7423, targetPort: http}
---
apiVersion: v1
kind: Service
metadata:
  name: holdfast-1-external
spec:
  type: LoadBalancer
  loadBalancerSourceRanges: [10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16, 100.64.0.0/10]
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: holdfast
    statefulset.kubernetes.io/pod-name: holdfast-1
  ports:
    - {name: client, port: 7420, targetPort: client}
    - {name: http, port: 7423, targetPort: http}
---
apiVersion: v1
kind: Service
metadata:
  name: holdfast-2-external
spec:
  type: LoadBalancer
  loadBalancerSourceRanges: [10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16, 100.64.0.0/10]
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: holdfast
    statefulset.kubernetes.io/pod-name: holdfast-2
  ports:
    - {name: client, port: 7420, targetPort: client}
    - {name: http, port: 7423, targetPort: http}

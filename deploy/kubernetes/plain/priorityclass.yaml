# Ranks the nodes above ordinary pods for eviction and preemption, neither of which is bound by the
# disruption budget. Like the namespace, a PriorityClass is cluster-scoped: creating it takes a cluster
# administrator's rights.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: holdfast
value: 1000000 # ordinary pods have 0, the system classes 2000000000 and more
description: Nodes of a holdfast lock cluster, which other workloads depend on.

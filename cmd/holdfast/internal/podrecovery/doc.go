// Package podrecovery implements "holdfast recover-pods": the [recovery.Site] of a StatefulSet, reached through kubectl.
//
// The pods share one template, so the nodes are stopped together and started together, each time by one patch. The result
// is a StatefulSet that the chart or the manifests could have made, so the nodes need not know of this command.
//
// The nodes' data is read and written in workers: idle pods that mount one volume each. Nothing that loads a lock table
// runs in a node's container, where it could get the node killed for memory.
//
// A worker copies the labels of the nodes' pods, because an admission policy may require them. It leaves out those by which
// the StatefulSet, its anti-affinity or its spread constraints would select it. If that pod is denied, the command tries
// again without the copied labels. The idle pods also ask Cluster Autoscaler and Karpenter to spare their machines.
//
// Under hard anti-affinity, an empty pod could take the survivor's machine while the nodes start. A placeholder, which is
// another idle pod, keeps such pods off it. The placeholder is small unless a policy requires a node's size. If only the
// placeholder is denied, the nodes start without it. If no pod is admitted, they stay stopped until a repeat.
//
// Invariants:
//
//   - Every patch and every look tests the StatefulSet's generation, so no node starts unnoticed between the stop and the start.
//   - Only the size and the reverted nodes are recorded, in annotations. A repeat derives the rest from the volumes.
//   - The template has join-only from the stop on, so that empty nodes form no cluster, whatever starts them.
//   - A node's pod is deleted by force only if the operator has named it, and its machine is not ready.
//   - The nodes start only after their new directory has been examined.
//   - No claim, volume or data is deleted.
package podrecovery

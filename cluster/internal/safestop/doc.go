// Package safestop decides when a node that has been told to stop can do so without taking away the quorum. It does no
// I/O: package cluster probes the voters, passes the [Survey] to a [Wait], and carries out the [Plan].
//
// An orchestrator may stop a node while another is down: a StatefulSet's rollout does not look at the lower ordinals.
// The node therefore keeps serving until one of these rules lets it go:
//
//	spare       it is not a voter, or the other voters are a quorum without it
//	no quorum   for 5 s, one of these has held: too few voters run, all are stopping, or this node has failed
//	no service  for a minute, this node has known no leader, or no voter that stays has known one
//
// Two nodes must not each count on the other. A node reports that it is leaving before it probes the others, and
// counts none that reports the same. So of two that decide at once, at least one sees the other. It withdraws, and
// tries again after a random pause.
package safestop

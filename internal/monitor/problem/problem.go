// Package problem names the conditions that a node reports to its operator although it keeps running.
package problem

import "slices"

// Kind classifies a Problem. The values appear in JSON, so they must not change.
type Kind string

const (
	// FilesMissing means that files of the node's data directory are no longer at their paths.
	FilesMissing Kind = "files_missing"
	// SecondCluster means that a recovery has made a second cluster on the same nodes, and the operator must choose one.
	SecondCluster Kind = "second_cluster"
	// Outdated means that the node or a peer runs with the data of a cluster that has been replaced.
	Outdated Kind = "outdated"
	// OtherCluster means that a peer's address leads to a cluster that does not list this node.
	OtherCluster Kind = "other_cluster"
	// SessionLimit means that the node admits no more connections, or has recently turned one away.
	SessionLimit Kind = "session_limit"
	// Undialable means that the node cannot open new connections to a voter that is running.
	Undialable Kind = "undialable"
	// GrantsPaused means that the cluster is paused.
	GrantsPaused Kind = "grants_paused"
	// ReplicasDiffer means that the lock table of another member differs from the node's after the same log entries.
	ReplicasDiffer Kind = "replicas_differ"
)

// Problem is one such condition.
type Problem struct {
	Kind Kind   `json:"kind"`
	Text string `json:"text"` // the cause and the remedy; it names the node, and has no final period
}

// Has reports whether one of the problems is of the given kind.
func Has(problems []Problem, kind Kind) bool {
	return slices.ContainsFunc(problems, func(p Problem) bool { return p.Kind == kind })
}

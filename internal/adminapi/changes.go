package adminapi

// Change is the body of a mutating request. The path determines which fields are used.
type Change struct {
	Node  string `json:"node,omitempty"`
	Addr  string `json:"addr,omitempty"` // the node's peer address; optional for a pending joiner
	Key   string `json:"key,omitempty"`
	Token string `json:"token,omitempty"`

	// The grants for /v1/locks/break-all, which must match all that are set.
	Prefix       string `json:"prefix,omitempty"`
	Identity     string `json:"identity,omitempty"`
	ThroughToken string `json:"through_token,omitempty"`
	DryRun       bool   `json:"dry_run,omitempty"`

	// PauseMS is the length of the pause for /v1/pause. 0 ends it, so the field is required.
	PauseMS *int64 `json:"pause_ms,omitempty"`
}

// AlreadyFormed is Changed.Done for an init that has found a cluster.
const AlreadyFormed = "the cluster has formed already; nothing was changed"

// Changed is the response to a change that was applied or was already in effect.
type Changed struct {
	Done    string   `json:"done"` // what was done, for display
	Lock    *Lock    `json:"lock,omitempty"`
	Matched *Matched `json:"matched,omitempty"`
	// FreeInMS is the time until the last grant of a graceful break ends. A leader change can prolong it.
	FreeInMS *int64 `json:"free_in_ms,omitempty"`
	// PauseLeftMS is what is left of the cluster's pause after a change of the pause or a restore.
	PauseLeftMS *int64 `json:"pause_left_ms,omitempty"`

	// The name and ID of the cluster that made the change.
	Cluster   string `json:"cluster"`
	ClusterID string `json:"cluster_id"`
}

// Matched describes the grants that a request to /v1/locks/break-all selected.
type Matched struct {
	Grants int `json:"grants"` // the number broken, or that a dry run would break
	// ThroughToken is the highest token that can match. Passing it on confines later requests to these grants.
	ThroughToken string `json:"through_token"`
	More         bool   `json:"more"` // it stopped early: repeat the request

	// Only for a dry run.
	Forbidden  int            `json:"forbidden,omitempty"`  // further matches, which the operator may not break
	Identities map[string]int `json:"identities,omitempty"` // Grants by their holders' identity
	Locks      []Lock         `json:"locks,omitempty"`      // the first few, in the order of a LockList
}

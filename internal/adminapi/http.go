package adminapi

// Request headers that restrict a request to one cluster. A node of any other cluster responds with 412
// and does nothing. They are headers rather than fields of a Change because they apply to every route,
// also of the HTTP API for locks.
const (
	ClusterHeader   = "Holdfast-Cluster"    // the cluster's name
	ClusterIDHeader = "Holdfast-Cluster-Id" // the cluster's ID, which distinguishes clusters with the same name
)

// ErrorBody is the body of every error response except those of the probes, which are plain text.
type ErrorBody struct {
	Error string `json:"error"`
	// For a change that only the leader can make: the leader, if known.
	Leader          string `json:"leader,omitempty"`
	LeaderAdminAddr string `json:"leader_admin_addr,omitempty"`
}

package adminapi

import (
	"time"

	"github.com/holdfast-lock/holdfast/internal/monitor/advisory"
	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
)

// Status is the body of /v1/status. It is not an atomic snapshot: its parts are read one after another.
// All counts are local to this node.
type Status struct {
	Node        string `json:"node"`
	Incarnation string `json:"incarnation"` // of the data directory, 16 hex digits
	Version     string `json:"version"`
	Cluster     string `json:"cluster"`
	ClusterID   string `json:"cluster_id"`          // empty while unknown
	HTTPAddr    string `json:"http_addr,omitempty"` // of the HTTP API, if it is on

	Role     string `json:"role"`      // leader, elected, follower, non-voter, candidate, forming, removed, superseded or stopped
	Ready    bool   `json:"ready"`     // the "cluster" check of /readyz
	NotReady string `json:"not_ready"` // the reason; empty when ready
	Waiting  string `json:"waiting"`   // what bootstrap or join is waiting for; empty if nothing
	Leader   Leader `json:"leader"`

	Term         uint64 `json:"term"`
	Epoch        uint64 `json:"epoch"` // log index at which the current leader took over
	AppliedIndex uint64 `json:"applied_index"`
	CommitIndex  uint64 `json:"commit_index"`
	LastIndex    uint64 `json:"last_index"`

	ClusterClockMS int64  `json:"cluster_clock_ms"` // leases are measured on it
	LastContactMS  *int64 `json:"last_contact_ms"`  // since the last contact with the leader; 0 on the leader, null if never

	Members []Member `json:"members"`

	Grants   int `json:"grants"`   // holders of all keys, as applied on this node
	Waiters  int `json:"waiters"`  // acquires queued at this node
	Sessions int `json:"sessions"` // client connections of this node
	Watchers int `json:"watchers"` // watch requests waiting at this node

	LongestLeaseMS int64  `json:"longest_lease_ms,omitempty"` // of any grant or delayed release so far; 255 s at least
	Protocol2      string `json:"protocol2,omitempty"`        // one of the Protocol2 constants

	// PauseLeftMS is what is left of the cluster's pause.
	PauseLeftMS int64 `json:"pause_left_ms,omitempty"`

	// Replaying means that the node's lock table is incomplete, because it has not applied its log since it started.
	// The longest lease is then unknown. LongestLeaseMS is its upper bound, which is safe for a program that waits that long.
	Replaying bool `json:"replaying,omitempty"`

	// CertificatesDue are the certificates of all members, CAs and clients that should have been renewed by now.
	CertificatesDue []Expiry `json:"certificates_due,omitempty"`
	// RejectedFiles are the failed reloads of all members. A node sends the list even if it is empty.
	RejectedFiles []Rejection `json:"rejected_files,omitzero"`
	// Problems are the conditions of this node that need an operator although it keeps running.
	Problems []problem.Problem `json:"problems,omitempty"`
	// Advisories are the conditions of all members that do no harm yet, such as a disk that is nearly full.
	Advisories []advisory.Advisory `json:"advisories,omitempty"`
}

// The values of Status.Role and MemberState.Role that the commands act on. cluster.Role describes all of them.
const (
	RoleLeader     = "leader"
	RoleFollower   = "follower"
	RoleNonvoter   = "non-voter"
	RoleForming    = "forming"
	RoleRemoved    = "removed"
	RoleSuperseded = "superseded"
)

// The values of Status.Protocol2. They describe the features that need log entries of protocol version 2:
// limits, values, delayed releases and leases that are not whole seconds up to 255.
const (
	Protocol2Available = "available" // but never used
	Protocol2InUse     = "in-use"
)

// LongestLease returns LongestLeaseMS as a Duration.
func (s Status) LongestLease() time.Duration {
	return time.Duration(s.LongestLeaseMS) * time.Millisecond
}

// PauseLeft returns PauseLeftMS as a Duration.
func (s Status) PauseLeft() time.Duration { return time.Duration(s.PauseLeftMS) * time.Millisecond }

// ClockText returns the cluster clock, formatted for display.
func (s Status) ClockText() string {
	return formatDuration(time.Duration(s.ClusterClockMS) * time.Millisecond)
}

// Leader identifies the leader. All fields are empty while no leader is known. The addresses arrive
// with the leader's first log entry, shortly after its name.
type Leader struct {
	Node       string `json:"node"`
	ClientAddr string `json:"client_addr"`
	AdminAddr  string `json:"admin_addr"`
	HTTPAddr   string `json:"http_addr,omitempty"` // of its HTTP API, if it serves one
}

// Member is one server in the latest Raft configuration.
type Member struct {
	Node        string `json:"node"`
	Incarnation string `json:"incarnation"`
	PeerAddr    string `json:"peer_addr"`
	Voter       bool   `json:"voter"`
}

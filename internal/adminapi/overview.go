package adminapi

import "time"

// Overview is the body of /v1/overview: everything on the status page except the locks.
type Overview struct {
	Health  Health   `json:"health"`
	Status  Status   `json:"status"`
	Members Members  `json:"members"`
	Rates   Rates    `json:"rates"`
	Hot     []HotKey `json:"hot"`    // the most contended keys; only on the leader
	Events  []Event  `json:"events"` // newest first
}

// Health summarizes the state of the cluster, as seen from this node.
type Health struct {
	Level string `json:"level"` // ok, warn or bad
	Title string `json:"title"`
	Text  string `json:"text"`
}

// HotKey is a key with queued acquires.
type HotKey struct {
	Key     string `json:"key"`
	Waiters int    `json:"waiters"`
}

// StuckList is the body of /v1/stuck.
type StuckList struct {
	Stale bool     `json:"stale"` // the node is not the leader, and so knows no queues
	Keys  []HotKey `json:"keys"`  // of the keys with waiters, those that have been held longest
}

// Rates are per-interval counts of this node's client requests, oldest first.
type Rates struct {
	IntervalMS int64    `json:"interval_ms"`
	Grants     []uint64 `json:"grants"`
	Waits      []uint64 `json:"waits"`  // acquires that had to queue
	Failed     []uint64 `json:"failed"` // acquires answered Timeout or Busy
}

// Values of Event.Kind.
const (
	EventLeader   = "leader"   // the leader changed or was lost
	EventMember   = "member"   // a member was added, removed or promoted
	EventExpired  = "expired"  // a lease expired; reported only by the leader
	EventOperator = "operator" // an operator made a change on this node
)

// Event is a recent event, as observed by this node.
type Event struct {
	At     time.Time `json:"at"`
	Kind   string    `json:"kind"`
	Text   string    `json:"text"`
	Key    string    `json:"key,omitempty"`
	Prefix string    `json:"prefix,omitempty"` // of a break of many locks
	Token  string    `json:"token,omitempty"`

	Identity string `json:"identity,omitempty"` // of the holders that a break of many locks has selected
}

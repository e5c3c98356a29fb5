package adminapi

// Members is the body of /v1/members: the state that each member reports for itself.
type Members struct {
	Node        string          `json:"node"`
	Leader      string          `json:"leader"`
	CommitIndex uint64          `json:"commit_index"`
	Members     []MemberState   `json:"members"`
	Asking      []PendingJoiner `json:"asking"` // pending joiners; only on the leader
}

// MemberState is one member.
type MemberState struct {
	Member
	Role         string `json:"role"`    // as in Status; empty if the member is unreachable
	Problem      string `json:"problem"` // why the member's state is unknown; empty if it responded
	AppliedIndex uint64 `json:"applied_index"`
	Lag          uint64 `json:"lag"` // committed entries missing from its log
	ClientAddr   string `json:"client_addr"`
	AdminAddr    string `json:"admin_addr"`
	HTTPAddr     string `json:"http_addr,omitempty"`
	Version      string `json:"version"` // program version; members differ during an upgrade
}

// MaxLag is the highest MemberState.Lag of a member that counts as caught up.
const MaxLag = 128

// PendingJoiner is a node that has asked to join and waits for an operator to add it.
type PendingJoiner struct {
	Node     string `json:"node"`
	PeerAddr string `json:"peer_addr"`
	Removed  bool   `json:"removed"` // it was a member before
}

// Quorum is the body of /v1/quorum: a node's count of the voters that could take over.
type Quorum struct {
	Tolerated int      `json:"failures_tolerated"`
	Problems  []string `json:"problems"`
}

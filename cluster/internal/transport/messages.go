package transport

import (
	"context"
	"encoding/json"
	"io"

	"github.com/holdfast-lock/holdfast/cluster/internal/origin"
	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// Handler answers the control requests of peers and says who the peers are. Its methods are called
// concurrently. Their contexts end when the Stream is closed.
type Handler interface {
	// Probe describes this node.
	Probe() ProbeResponse
	// Join handles a server's request to become a member.
	Join(ctx context.Context, from serverid.Name, req JoinRequest) JoinResponse
	// Forward handles an operator's request that another member has forwarded to the leader.
	Forward(ctx context.Context, from serverid.Name, req json.RawMessage) ForwardResponse
	// Hosts returns the hosts for which a node's certificate may be valid: those under which this node
	// lists it, and those under which authenticated peers do.
	Hosts(node string) (listed, reported []string)
	// Advertised receives the HTTP API address of a peer that has sent or answered a probe; "" if it has none.
	Advertised(peer serverid.Name, httpAddr string)
}

// probeRequest follows the hello of a probe, so that one probe informs both sides.
type probeRequest struct {
	HTTPAddr  string `json:"http_addr,omitempty"`
	Pings     bool   `json:"pings,omitempty"`     // pings follow on this connection
	Namespace string `json:"namespace,omitempty"` // see Config.Namespace
}

// ProbeResponse describes a node at one instant. It is advisory, never a promise. Releases ignore fields
// that they do not know, so a new field is how a node announces a new capability.
type ProbeResponse struct {
	Server serverid.Name `json:"-"` // from the handshake
	// Cluster is known here as soon as it is applied. The handshake has it only once it is saved.
	Cluster serverid.ClusterID `json:"cluster,omitzero"`

	Run        uint64       `json:"run,omitempty"`     // random ID of the process
	Fresh      bool         `json:"fresh"`             // it has no Raft state and no cluster ID
	Claimed    string       `json:"claimed,omitempty"` // what it waits for before it takes part in a bootstrap
	Init       bool         `json:"init,omitempty"`    // an operator's init is open on it
	Founders   []string     `json:"founders"`          // node IDs of the initial members by its peer list, sorted
	LeaderID   string       `json:"leader,omitempty"`  // Raft server ID; empty = unknown
	LeaderAddr string       `json:"leader_addr,omitempty"`
	Term       uint64       `json:"term"`
	LastIndex  uint64       `json:"last_index"`
	Applied    uint64       `json:"applied"`
	Role       string       `json:"role"`
	ClientAddr string       `json:"client_addr,omitempty"`
	AdminAddr  string       `json:"admin_addr,omitempty"`
	HTTPAddr   string       `json:"http_addr,omitempty"`
	Version    string       `json:"version,omitempty"`  // of its program
	Servers    []ServerInfo `json:"servers,omitempty"`  // its latest configuration
	Crashed    string       `json:"crashed,omitempty"`  // Raft server ID of its leader, if it has seen that process die
	Slow       bool         `json:"slow,omitempty"`     // it has recently handed over because it was slow
	Unready    bool         `json:"unready,omitempty"`  // it is not ready, or within its ready delay
	Stopping   bool         `json:"stopping,omitempty"` // it has been told to stop, and may be waiting until that is safe
	Leaving    bool         `json:"leaving,omitempty"`  // it may stop at any moment
	Sessions   int64        `json:"sessions,omitempty"` // of clients

	Peers     map[string]string `json:"peers,omitempty"`     // its peer list, by node ID; set by the Stream
	Recovered bool              `json:"recovered,omitempty"` // its directory is from a recovery, and has not served yet
	Origin    origin.Origin     `json:"origin,omitzero"`     // of its cluster

	EverMembers []string `json:"ever_members,omitempty"` // node IDs that it knows to be or to have been members of its cluster

	State         *quorum.State         `json:"state,omitempty"`
	Configuration *AppliedConfiguration `json:"configuration,omitempty"` // nil = unknown
}

// ServerInfo is one server of a Raft configuration.
type ServerInfo struct {
	ID    string `json:"id"`
	Addr  string `json:"addr"`
	Voter bool   `json:"voter"`
}

// AppliedConfiguration is the last configuration that a node has applied.
type AppliedConfiguration struct {
	Cluster string       `json:"cluster"` // indexes of different clusters are unrelated
	Index   uint64       `json:"index"`
	Servers []ServerInfo `json:"servers"`
}

// JoinRequest is sent repeatedly by a server that is not a voter: first to be added as a non-voter, then to
// report its progress until it is promoted.
type JoinRequest struct {
	Addr    string `json:"addr"`             // where peers dial it
	Applied uint64 `json:"applied"`          // its applied index
	Member  bool   `json:"member,omitempty"` // its data directory has been a member before
}

// JoinState is the leader's answer to a JoinRequest.
type JoinState string

// The values are sent on the wire.
const (
	JoinVoter    JoinState = "voter"     // it is a voter, and will learn that from the log
	JoinNonvoter JoinState = "non-voter" // it is catching up
	JoinMoved    JoinState = "moved"     // another server is the leader
	JoinRefused  JoinState = "refused"   // an operator must add it
	JoinRemoved  JoinState = "removed"   // an operator has removed it
	JoinLater    JoinState = "later"     // not now; Reason says why
)

// JoinResponse answers a JoinRequest.
type JoinResponse struct {
	State  JoinState `json:"state"`
	Reason string    `json:"reason,omitempty"`
}

// ForwardResponse holds the answer to a forwarded request, or the reason it was refused.
type ForwardResponse struct {
	Answer  json.RawMessage `json:"answer,omitempty"`
	Refused string          `json:"refused,omitempty"`
}

// maxControl bounds a control message, in bytes.
const maxControl = 64 << 10

// maxForwardResponse bounds the answer to a forwarded request, which may be a page of locks.
const maxForwardResponse = 16 << 20

// writeControl writes a control message as one line of JSON. They are rare and small.
func writeControl(w io.Writer, v any) error { return json.NewEncoder(w).Encode(v) }

func readControl(r io.Reader, v any) error { return newControlReader(r).read(v) }

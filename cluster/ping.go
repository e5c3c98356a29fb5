package cluster

import (
	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/audience"
	"github.com/holdfast-lock/holdfast/cluster/internal/health"
	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
)

// A pingRequest serves a health measurement, the announcement of a handover, or the peer monitor.
//
// Voters measure their health only while the leader asks them to. Its pings carry that request, and their
// responses the latest report. Followers that measure ping each other with empty requests.
type pingRequest struct {
	Measure  bool   `json:"measure,omitempty"`  // the leader asks for a health report
	Handover string `json:"handover,omitempty"` // describes a handover that the sender has just made

	// These belong to the peer monitor.
	State   bool          `json:"state,omitempty"`   // asks for the receiver's state
	Recheck bool          `json:"recheck,omitempty"` // the sender has started or wants to stop: test all links now
	Epoch   uint64        `json:"epoch,omitempty"`   // the sender leads, and asks for the clients that cannot reach it
	From    raft.ServerID `json:"from,omitempty"`    // the sender; may be empty, see awaitsDNS
	Padding string        `json:"padding,omitempty"` // see fullPacket
}

type pingResponse struct {
	Report   *health.Report    `json:"report,omitempty"`
	State    *quorum.State     `json:"state,omitempty"`
	Stranded audience.Stranded `json:"stranded,omitempty"`
	Leading  *leaderClaim      `json:"leading,omitempty"`
	// ClientAddr is the voter's advertised client address, which a leader passes on to clients.
	ClientAddr string `json:"client_addr,omitempty"`
}

// A leaderClaim is a voter's statement that it serves clients, and where.
type leaderClaim struct {
	Term       uint64 `json:"term"`
	ClientAddr string `json:"client_addr"`
	AdminAddr  string `json:"admin_addr,omitempty"`
	HTTPAddr   string `json:"http_addr,omitempty"`
}

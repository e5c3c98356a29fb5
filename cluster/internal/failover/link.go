package failover

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/audience"
	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
)

// A Link is what this node has learned from pinging another voter.
type Link struct {
	raft.Server
	Node string

	Answered time.Time // the last ping; at first, when the link was created
	State    quorum.State
	Reports  bool // it has sent a State
	Stranded audience.Stranded
	Epoch    uint64 // to which Stranded refers
}

// Works reports whether the voter answers pings. Unlike heartbeats, they fill a packet.
func (l *Link) Works() bool { return time.Since(l.Answered) <= quorum.LinkTimeout }

package client

// Version negotiation. The client asks for protocol version 2 and reconnects with version 1 if the server
// refuses that with code 6. A version 1 session has no cluster identity and lacks features, so the client never
// settles for one on old or other evidence: a full node or a tunnel may close a connection at any moment.

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// fallbackMemory is how long an address that rejected version 2 is polled with version 1.
const fallbackMemory = 30 * time.Second

// negotiation is what earlier handshakes have shown about the protocol version at an address.
type negotiation struct {
	v1Until time.Duration // it rejected version 2 less than fallbackMemory before this time
	leader  string        // the leader that it has named in this search
}

// errVersion1 is the result of a version 2 hello that the server has rejected.
var errVersion1 = errors.New("the server speaks only protocol version 1")

// negotiate performs the handshake in the highest version that the server speaks, and updates known.
//
// A remembered fallback saves the second connection only while polling yields nothing new. The node may have
// been upgraded since, so a pong or a new redirect counts only once it has rejected version 2 again.
func (h handshaker) negotiate(ctx context.Context, known *negotiation) (v1 *nodeConn, err error) {
	v1Rejection := h.expect.check(identity{}) // a version 1 node presents the zero identity
	remembered := v1Rejection == nil && h.cfg.now() < known.v1Until
	if remembered {
		v1, err = h.attempt(ctx, wire.Version)
		if err != nil {
			known.v1Until = 0 // it may be restarting for an upgrade
			return nil, err
		}
		nothingNew := v1.moved != nil && (v1.moved.leader == "" || v1.moved.leader == known.leader)
		if nothingNew {
			return v1, nil
		}
	}

	v2, v2Err := h.attempt(ctx, wire.Version2)
	if !errors.Is(v2Err, errVersion1) {
		if v1 != nil {
			reset(v1.raw)
		}
		*known = negotiation{}
		return v2, v2Err
	}

	// The node has just rejected version 2.
	if v1Rejection != nil {
		return nil, v1Rejection
	}
	if !remembered {
		v1, err = h.attempt(ctx, wire.Version)
	}
	known.v1Until = h.cfg.now() + fallbackMemory
	known.leader = ""
	if err == nil && v1.moved != nil {
		known.leader = v1.moved.leader
	}
	return v1, err
}

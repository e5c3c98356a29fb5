// Package relay is a gateway's way into the Go client. A gateway makes single requests for callers that keep their
// own state, so it needs the client's sessions and retries, but not its locks.
package relay

import (
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// ValuePrefix begins the value of every grant that a gateway makes. Callers recognize such a grant by its value, so
// one can adopt it although the reply to its acquire was lost; see wire.OpAbandon.
const ValuePrefix = "redis:"

// Request is one operation on the cluster.
type Request struct {
	Op           wire.Op // OpAcquire (with a wait of 0), OpKeep, OpShorten, OpRegrant, OpRelease, OpAbandon or OpHolders
	Key, Value   string
	Lease        time.Duration // exact to the millisecond
	Token        uint64
	LeaseVersion uint64
	// Leader, if not zero, is the only leader that may get the request. With another, it fails with client.ErrTimeout.
	Leader Leader
}

// Leader identifies a session and the term in which its node led.
type Leader struct{ Session, Epoch uint64 }

// Result describes the last attempt of a request, even if that failed.
type Result struct {
	Leader Leader
	SentAt time.Time
	Owner  uint64
	Token  uint64 // of a successful acquire or regrant
	Page   []byte // the first page of holders
}

package wire

import (
	"bytes"
	"math"
	"unicode/utf8"
)

// Limits of protocol version 2. Lengths are in bytes and do not count the final 0A.
const (
	Version2          = 2
	MaxWaitMS         = 24 * 60 * 60 * 1000 // longest wait of an extended acquire or a holders request
	MinLeaseMS        = 1000
	MaxLeaseMS        = 24 * 60 * 60 * 1000 // longest lease or delayed release; a server may allow less
	MaxLimit          = 65535               // highest finite limit; the lowest is 1
	Unlimited         = math.MaxUint32      // the limit of a read lock
	MaxValueLen       = 1024                // longest value of a grant; it may be empty
	MaxClusterNameLen = 255                 // longest cluster name in a welcome
	MaxPageLen        = 16 << 10            // longest list of holders in one reply
)

// MaxRequestLen2 and MaxReplyLen2 are the maximum frame sizes of version 2, including the final 0A.
const (
	MaxRequestLen2 = 1 + acquireExtHeader + MaxKeyLen + MaxValueLen + 1
	MaxReplyLen2   = 1 + pageHeader + MaxPageLen + 1
)

// Request ops of version 2. They are valid only after a version 2 hello.
const (
	OpAcquireExt   Op = 'X' // acquire with a limit, a value, or times in milliseconds
	OpKeepExt      Op = 'L' // renew with a lease in milliseconds
	OpReleaseAfter Op = 'D' // release, but keep the key taken for a while
	OpHolders      Op = 'W' // list a key's holders, optionally once they have changed
	OpFind         Op = 'F' // look up a grant by the owner of its acquire
	OpShorten      Op = 'S' // set a lease, even to less than remains; only after a page with a Holder.LeaseVersion
	OpAbandon      Op = 'O' // release, unless it is a gateway's grant and was renewed
	OpRegrant      Op = 'G' // renew a gateway's grant, and give it a new token; only after a page with Holder.Regrantable
	OpReport       Op = 'J' // release with any delay, and report a job's result; only after a welcome with Revision
)

// Revision is the lowest Reply.Version of a node that accepts OpReport.
const Revision = 3

// RevisionRuns is the lowest Reply.Version of a node that accepts the ops of scheduled runs.
const RevisionRuns = 4

// Request ops of scheduled runs. They are valid only after a welcome with RevisionRuns.
const (
	OpRun        Op = 'Y' // acquire exclusively, unless the job has succeeded within a period
	OpSuccess    Op = 'Z' // record a job's success for a period, and release as OpReport does
	OpNotStarted Op = 'N' // report that a run could not start; it needs no grant
)

// Reply ops of version 2.
const (
	OpDone    Op = 'D' // answers OpRun or OpSuccess with the success that the job's marker records
	OpWelcome Op = 'I' // answers a version 2 hello with the cluster's identity
	OpGranted Op = 'G' // answers an extended acquire or a regrant
	OpPage    Op = 'O' // answers a holders request
	OpLeader  Op = 'L' // answers a probe; see ProbeOwner
	OpView    Op = 'V' // tells a subscribed session which node leads; see StandbyOwner
)

// StandbyOwner is the owner of a version 2 hello that subscribes to leader changes. Its first seven bytes spell
// "standby". The node then keeps the session open while it does not lead, answers probes with OpView, and announces
// each new leader with an OpView that has this owner.
const StandbyOwner = 0x7374616e64627900

// MembersOwner is the owner of an OpView in which the leader lists the client addresses of the voters, separated by
// spaces. It follows the leader's other views whenever the list is new to the session. Its first seven bytes spell "members".
const MembersOwner = 0x6d656d6265727300

// RoleLeader is the Reply.Role of the leader. A node with any other role serves no locks.
const RoleLeader = 1

// RoleAwaitsInit is the Reply.Role of a node that has found all initial members running and empty, and that forms a
// cluster with them only at "holdfast init".
const RoleAwaitsInit = 2

// ProbeOwner is the owner of a probe: a ping, on a version 2 session, that asks the leader to identify itself. Its
// first six bytes spell "leader". A client whose leader is silent puts the low 16 bits of that leader's epoch in the
// last two, and a follower then waits for another leader before it answers. A node that lacks OpLeader treats a probe
// as any other ping.
const ProbeOwner = 0x6c65616465720000

// Refusal codes of version 2. None of them ends the session.
const (
	CodeBadWait      Code = 11 // a wait over 24 hours
	CodeBadLimit     Code = 12 // a limit that is neither 1 to 65535 nor Unlimited
	CodeBadValue     Code = 13 // a value that is too long or not valid UTF-8
	CodeBadDelay     Code = 14 // a delayed release whose delay is over the longest lease
	CodeUnsupported  Code = 15 // no longer sent; the number stays reserved
	CodeSessionLimit Code = 16 // the node or the identity has as many sessions as it may; also sent in version 1
	CodeUnknownRun   Code = 17 // the leader cannot tell whether the job of an OpRun is due
)

const (
	acquireExtHeader = 4 + 4 + 4 + 4 + 8 + 2
	pageHeader       = 8 + 8 + 4 + 4 + 8
)

const (
	reasonVersion2       = "only protocol versions 1 and 2 are supported"
	reasonWaitMS         = "the wait must be 0 to 24 hours"
	reasonLeaseMS        = "the lease must be 1 second to 24 hours"
	reasonDelayMS        = "the delay of a release must be 0 to 24 hours"
	reasonPeriodMS       = "the period must be 1 second to 24 hours"
	reasonLimit          = "the limit must be 1 to 65535, or unlimited"
	reasonValueTooLong   = "the value is longer than 1024 bytes"
	reasonValueUTF8      = "the value is not valid UTF-8"
	reasonValueNewline   = "the value contains a newline (0x0A)"
	reasonKeyLen         = "the key length is greater than the text of the frame"
	reasonAcquireTooLong = "the key is longer than 512 bytes, or the value is longer than 1024 bytes"
)

// ValidValue returns nil if value can be attached to a grant. Otherwise it returns the *Refusal, with
// owner 0, that a server would send.
func ValidValue(value string) error { return refusalOrNil(checkValue([]byte(value))) }

// checkValue returns code 0 for a valid value.
func checkValue(value []byte) (Code, string) {
	switch {
	case len(value) > MaxValueLen:
		return CodeBadValue, reasonValueTooLong
	case bytes.IndexByte(value, newline) >= 0:
		return CodeBadValue, reasonValueNewline
	case !utf8.Valid(value):
		return CodeBadValue, reasonValueUTF8
	}
	return 0, ""
}

// checkVersion2 returns code 0 for a valid request with an op of version 2.
func (r *Request) checkVersion2() (Code, string) {
	if code, reason := checkKey(r.Text); code != 0 {
		return code, reason
	}

	acquire := r.Op == OpAcquireExt || r.Op == OpRun
	needsPeriod := r.Op == OpSuccess || (r.Op == OpRun && r.PeriodMS != 0)
	switch {
	case (acquire || r.Op == OpHolders) && r.WaitMS > MaxWaitMS:
		return CodeBadWait, reasonWaitMS
	case (acquire || r.Op == OpKeepExt || r.Op == OpShorten || r.Op == OpRegrant) && leaseOutOfRange(r.LeaseMS):
		return CodeBadLease, reasonLeaseMS
	case (r.Op == OpReleaseAfter || r.Op == OpReport || r.Op == OpSuccess) && r.DelayMS > MaxLeaseMS:
		return CodeBadDelay, reasonDelayMS
	case needsPeriod && leaseOutOfRange(r.PeriodMS):
		return CodeBadDelay, reasonPeriodMS
	case r.Op == OpAcquireExt && limitOutOfRange(r.Limit):
		return CodeBadLimit, reasonLimit
	case acquire:
		return checkValue(r.Value)
	}
	return 0, ""
}

func leaseOutOfRange(ms uint32) bool { return ms < MinLeaseMS || ms > MaxLeaseMS }

func limitOutOfRange(limit uint32) bool {
	return limit == 0 || (limit > MaxLimit && limit != Unlimited)
}

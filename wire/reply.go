package wire

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"unicode/utf8"
)

// Reply is one frame from a server. Op determines which fields are used; the
// others are ignored by AppendReply and zero after a Read.
//
//	OpAcquired  Owner Token WaitedMS
//	OpState     Owner Token Holder RemainingMS Waiters
//	OpHelloOK   Version Owner
//	OpMoved     Owner Text(address)
//	OpRefused   Code Owner Text(reason)
//	OpWelcome   Owner ClusterID Version Text(cluster name)
//	OpGranted   Owner Token WaitedMS Slot
//	OpPage      Owner HoldersVersion Holders Waiters Token Text(see ParsePage)
//	OpLeader    Owner Epoch Node
//	OpView      Owner Epoch Node SpreadMS Version Role Text(address)
//	OpDone      Owner RemainingMS CallMS AgeMS Text(label)
//	all others  Owner
type Reply struct {
	Op          Op
	Code        Code
	Version     uint8  // in OpWelcome and OpView, the node's revision of version 2; see Revision
	Owner       uint64 // owner of the request being answered
	Token       uint64 // the grant, never 0; in OpState, 0 = free; in OpPage, where the next page starts, 0 = none
	Holder      uint64 // owner of the acquire that got the current grant
	WaitedMS    uint32 // ms from reading the acquire to the stamp of its grant, rounded down
	RemainingMS uint32 // ms remaining in the current lease
	Waiters     uint32 // queued acquires for the key
	Text        []byte // address, reason, cluster name, holders or label; after a Read, valid until the next Read

	Slot           uint32   // the lowest number that no other holder of the key had at the grant
	Holders        uint32   // number of holders, on all pages
	HoldersVersion uint64   // identifies the set of holders; never 0
	ClusterID      [16]byte // zero while the node has not joined a cluster
	Epoch          uint64   // higher for each later leader of the cluster
	Node           uint64   // identifies the process that answers
	SpreadMS       uint32   // ms that the node takes to announce a leader to all of its sessions
	CallMS         uint32   // how long ago the call began that completed a job; 0 if that is unknown
	AgeMS          uint32   // how long ago that job succeeded
	Role           uint8    // RoleLeader, RoleAwaitsInit or 0
}

// replyLayouts is indexed by the op byte.
var replyLayouts = [256]layout{
	OpAcquired: {known: true, header: 8 + 8 + 4, owner: 1},
	OpTimeout:  {known: true, header: 8, owner: 1},
	OpBusy:     {known: true, header: 8, owner: 1},
	OpReleased: {known: true, header: 8, owner: 1},
	OpKept:     {known: true, header: 8, owner: 1},
	OpNotHeld:  {known: true, header: 8, owner: 1},
	OpState:    {known: true, header: 8 + 8 + 8 + 4 + 4, owner: 1},
	OpPong:     {known: true, header: 8, owner: 1},
	OpHelloOK:  {known: true, header: 1 + 8, owner: 1 + 1},
	OpKnown:    {known: true, header: 8, owner: 1},
	OpMoved:    {known: true, header: 8, owner: 1, text: true, maxText: MaxAddrLen},
	OpRefused:  {known: true, header: 1 + 8, owner: 1 + 1, text: true, maxText: MaxTextLen},
}

// replyLayouts2 applies after a version 2 hello.
var replyLayouts2 = func() [256]layout {
	l := replyLayouts
	l[OpWelcome] = layout{known: true, header: 8 + 16 + 1, owner: 1, text: true, maxText: MaxClusterNameLen}
	l[OpGranted] = layout{known: true, header: 8 + 8 + 4 + 4, owner: 1}
	l[OpPage] = layout{known: true, header: pageHeader, owner: 1, text: true, maxText: MaxPageLen}
	l[OpDone] = layout{known: true, header: 8 + 4 + 4 + 4, owner: 1, text: true, maxText: MaxLabelLen}
	l[OpLeader] = layout{known: true, header: 8 + 8 + 8, owner: 1}
	l[OpView] = layout{known: true, header: 8 + 8 + 8 + 4 + 1 + 1, owner: 1, text: true, maxText: MaxAddrLen}
	return l
}()

// Reply errors are preallocated, so that garbage from a peer causes no allocation and its bytes never
// appear in an error message.
var (
	errReplyOp          = fmt.Errorf("%w: unknown op", ErrMalformedReply)
	errReplyNewline     = fmt.Errorf("%w: frame does not end with a newline (0x0A)", ErrMalformedReply)
	errReplyTextLong    = fmt.Errorf("%w: text is too long", ErrMalformedReply)
	errReplyTextUTF8    = fmt.Errorf("%w: text is not valid UTF-8", ErrMalformedReply)
	errReplyText0A      = fmt.Errorf("%w: text contains a newline (0x0A)", ErrMalformedReply)
	errReplyToken       = fmt.Errorf("%w: acquired with token 0", ErrMalformedReply)
	errReplyVersion     = fmt.Errorf("%w: hello with an unsupported version", ErrMalformedReply)
	errReplyPageVersion = fmt.Errorf("%w: holders with version 0", ErrMalformedReply)
	errReplyCode        = fmt.Errorf("%w: refused with code 0", ErrMalformedReply)
	errReplyCodeUnknown = fmt.Errorf("%w: unknown refusal code", ErrMalformedReply)
)

// AppendReply appends the encoding of r to dst. If a conforming server must not send r, it returns dst
// unchanged and an error matching ErrMalformedReply.
func AppendReply(dst []byte, r *Reply) ([]byte, error) {
	if err := r.validate(); err != nil {
		return dst, err
	}
	if r.Op == OpRefused && !r.Code.Known() {
		return dst, errReplyCodeUnknown // stricter than validate: clients accept unknown codes, servers never send them
	}

	dst = append(dst, byte(r.Op))
	// Two replies have a byte before the owner.
	switch r.Op {
	case OpHelloOK:
		dst = append(dst, r.Version)
	case OpRefused:
		dst = append(dst, byte(r.Code))
	}
	dst = binary.BigEndian.AppendUint64(dst, r.Owner)

	switch r.Op {
	case OpAcquired:
		dst = binary.BigEndian.AppendUint64(dst, r.Token)
		dst = binary.BigEndian.AppendUint32(dst, r.WaitedMS)
	case OpState:
		dst = binary.BigEndian.AppendUint64(dst, r.Token)
		dst = binary.BigEndian.AppendUint64(dst, r.Holder)
		dst = binary.BigEndian.AppendUint32(dst, r.RemainingMS)
		dst = binary.BigEndian.AppendUint32(dst, r.Waiters)
	case OpWelcome:
		dst = append(dst, r.ClusterID[:]...)
		dst = append(dst, r.Version)
	case OpGranted:
		dst = binary.BigEndian.AppendUint64(dst, r.Token)
		dst = binary.BigEndian.AppendUint32(dst, r.WaitedMS)
		dst = binary.BigEndian.AppendUint32(dst, r.Slot)
	case OpPage:
		dst = binary.BigEndian.AppendUint64(dst, r.HoldersVersion)
		dst = binary.BigEndian.AppendUint32(dst, r.Holders)
		dst = binary.BigEndian.AppendUint32(dst, r.Waiters)
		dst = binary.BigEndian.AppendUint64(dst, r.Token)
	case OpDone:
		dst = binary.BigEndian.AppendUint32(dst, r.RemainingMS)
		dst = binary.BigEndian.AppendUint32(dst, r.CallMS)
		dst = binary.BigEndian.AppendUint32(dst, r.AgeMS)
	case OpLeader:
		dst = binary.BigEndian.AppendUint64(dst, r.Epoch)
		dst = binary.BigEndian.AppendUint64(dst, r.Node)
	case OpView:
		dst = binary.BigEndian.AppendUint64(dst, r.Epoch)
		dst = binary.BigEndian.AppendUint64(dst, r.Node)
		dst = binary.BigEndian.AppendUint32(dst, r.SpreadMS)
		dst = append(dst, r.Version, r.Role)
	}

	if replyLayouts2[r.Op].text {
		dst = append(dst, r.Text...)
	}
	return append(dst, newline), nil
}

// validate checks the reply's content. The encoder and the decoder both use it.
func (r *Reply) validate() error {
	l := &replyLayouts2[r.Op]
	if !l.known {
		return errReplyOp
	}

	switch {
	case (r.Op == OpAcquired || r.Op == OpGranted) && r.Token == 0:
		return errReplyToken // token 0 means "free"; accepting it would yield a lock without a fencing token
	case r.Op == OpHelloOK && r.Version != Version,
		(r.Op == OpWelcome || r.Op == OpView) && r.Version == 0:
		return errReplyVersion
	case r.Op == OpPage && r.HoldersVersion == 0:
		return errReplyPageVersion
	case r.Op == OpRefused && r.Code == 0:
		return errReplyCode
	case !l.text:
		return nil
	case len(r.Text) > l.maxText:
		return errReplyTextLong
	case bytes.IndexByte(r.Text, newline) >= 0:
		return errReplyText0A
	case !utf8.Valid(r.Text):
		return errReplyTextUTF8
	}
	return nil
}

// decode fills r from one complete frame of a known op. Text aliases frame.
func (r *Reply) decode(frame []byte) {
	// Version 2 only adds ops, so its table serves both versions.
	l := &replyLayouts2[frame[0]]
	*r = Reply{Op: Op(frame[0]), Owner: binary.BigEndian.Uint64(frame[l.owner:])}

	switch r.Op {
	case OpAcquired:
		r.Token = binary.BigEndian.Uint64(frame[9:])
		r.WaitedMS = binary.BigEndian.Uint32(frame[17:])
	case OpState:
		r.Token = binary.BigEndian.Uint64(frame[9:])
		r.Holder = binary.BigEndian.Uint64(frame[17:])
		r.RemainingMS = binary.BigEndian.Uint32(frame[25:])
		r.Waiters = binary.BigEndian.Uint32(frame[29:])
	case OpHelloOK:
		r.Version = frame[1]
	case OpRefused:
		r.Code = Code(frame[1])
	case OpWelcome:
		r.ClusterID = [16]byte(frame[9:])
		r.Version = frame[25]
	case OpGranted:
		r.Token = binary.BigEndian.Uint64(frame[9:])
		r.WaitedMS = binary.BigEndian.Uint32(frame[17:])
		r.Slot = binary.BigEndian.Uint32(frame[21:])
	case OpPage:
		r.HoldersVersion = binary.BigEndian.Uint64(frame[9:])
		r.Holders = binary.BigEndian.Uint32(frame[17:])
		r.Waiters = binary.BigEndian.Uint32(frame[21:])
		r.Token = binary.BigEndian.Uint64(frame[25:])
	case OpDone:
		r.RemainingMS = binary.BigEndian.Uint32(frame[9:])
		r.CallMS = binary.BigEndian.Uint32(frame[13:])
		r.AgeMS = binary.BigEndian.Uint32(frame[17:])
	case OpLeader:
		r.Epoch = binary.BigEndian.Uint64(frame[9:])
		r.Node = binary.BigEndian.Uint64(frame[17:])
	case OpView:
		r.Epoch = binary.BigEndian.Uint64(frame[9:])
		r.Node = binary.BigEndian.Uint64(frame[17:])
		r.SpreadMS = binary.BigEndian.Uint32(frame[25:])
		r.Version = frame[29]
		r.Role = frame[30]
	}

	if l.text {
		r.Text = frame[1+l.header : len(frame)-1]
	}
}

package wire

import "encoding/binary"

// Request is one frame from a client. Op determines which fields are used;
// the others are ignored by AppendRequest and zero after a Read.
//
//	OpAcquire  Wait Lease Owner Text(key)
//	OpRelease  Owner Token Text(key)
//	OpKeep     Lease Owner Token Text(key)
//	OpCancel   Owner
//	OpQuery    Owner Text(key)
//	OpPing     Owner
//	OpHello    Version Owner Text(label)
//	OpSecret   Owner Text(secret)
//
// and in version 2
//
//	OpAcquireExt    WaitMS LeaseMS Limit WaitedMS Owner Text(key) Value
//	OpKeepExt       LeaseMS Owner Token Text(key)
//	OpReleaseAfter  DelayMS Owner Token Text(key)
//	OpHolders       WaitMS Owner HoldersVersion Token Text(key)
//	OpFind          Owner Holder Text(key)
//	OpShorten       LeaseMS Owner Token LeaseVersion Text(key)
//	OpAbandon       Owner Token Text(key)
//	OpRegrant       LeaseMS Owner Token Text(key)
//	OpReport        DelayMS Owner Token Result Text(key)
//	OpRun           WaitMS LeaseMS PeriodMS CallMS Owner Text(key) Value
//	OpSuccess       DelayMS Owner Token Result PeriodMS CallMS AgeMS Text(key)
//	OpNotStarted    Owner Text(key)
type Request struct {
	Op      Op
	Wait    uint8  // seconds to queue, 0..255; 0 is one attempt that never queues
	Lease   uint8  // lease length in seconds, 1..255
	Version uint8  // protocol version of a hello
	Owner   uint64 // correlates the reply with the request; confers no authority
	Token   uint64 // the grant to release or renew; in OpHolders, list only higher tokens
	Text    []byte // key, label or secret; after a Read, valid until the next Read

	WaitMS         uint32 // 0..MaxWaitMS
	LeaseMS        uint32 // MinLeaseMS..MaxLeaseMS
	DelayMS        uint32 // how long the key stays taken after the release, 0..MaxLeaseMS
	Limit          uint32 // the most holders that the acquire tolerates: 1..MaxLimit, or Unlimited
	WaitedMS       uint32 // how long the caller has already waited, for example at an earlier leader
	Result         uint32 // how the job under the grant has ended; PROTOCOL.md defines the bytes
	PeriodMS       uint32 // how long a job's success is remembered, MinLeaseMS..MaxLeaseMS; in OpRun also 0
	CallMS         uint32 // how long ago the call of a scheduled run began
	AgeMS          uint32 // how long ago the job succeeded
	HoldersVersion uint64 // reply once the holders differ from this version; 0 matches none
	Holder         uint64 // owner of the acquire whose grant to find
	LeaseVersion   uint64 // shorten only if the grant still has this Holder.LeaseVersion
	Value          []byte // attached to the grant; after a Read, valid until the next Read
}

// requestLayouts is indexed by the op byte.
var requestLayouts = [256]layout{
	OpAcquire: {known: true, header: 1 + 1 + 8, owner: 1 + 1 + 1, text: true, maxText: MaxKeyLen},
	OpRelease: {known: true, header: 8 + 8, owner: 1, text: true, maxText: MaxKeyLen},
	OpKeep:    {known: true, header: 1 + 8 + 8, owner: 1 + 1, text: true, maxText: MaxKeyLen},
	OpCancel:  {known: true, header: 8, owner: 1},
	OpQuery:   {known: true, header: 8, owner: 1, text: true, maxText: MaxKeyLen},
	OpPing:    {known: true, header: 8, owner: 1},
	OpHello:   {known: true, header: 1 + 8, owner: 1 + 1, text: true, maxText: MaxLabelLen, maxVersion: Version},
	OpSecret:  {known: true, header: 8, owner: 1, text: true, maxText: MaxSecretLen},
}

// firstRequestLayouts applies to the first frame of a session that may choose version 2.
var firstRequestLayouts = func() [256]layout {
	l := requestLayouts
	l[OpHello].maxVersion = Version2
	return l
}()

// requestLayouts2 applies after a version 2 hello.
var requestLayouts2 = func() [256]layout {
	l := firstRequestLayouts
	l[OpAcquireExt] = layout{known: true, header: acquireExtHeader, owner: 1 + 16, text: true, maxText: MaxKeyLen + MaxValueLen}
	l[OpKeepExt] = layout{known: true, header: 4 + 8 + 8, owner: 1 + 4, text: true, maxText: MaxKeyLen}
	l[OpRegrant] = l[OpKeepExt]
	l[OpReleaseAfter] = l[OpKeepExt]
	l[OpReport] = layout{known: true, header: 4 + 8 + 8 + 4, owner: 1 + 4, text: true, maxText: MaxKeyLen}
	l[OpHolders] = layout{known: true, header: 4 + 8 + 8 + 8, owner: 1 + 4, text: true, maxText: MaxKeyLen}
	l[OpRun] = l[OpAcquireExt]
	l[OpSuccess] = layout{known: true, header: 4 + 8 + 8 + 4 + 4 + 4 + 4, owner: 1 + 4, text: true, maxText: MaxKeyLen}
	l[OpNotStarted] = l[OpQuery]
	l[OpAbandon] = l[OpRelease]
	l[OpShorten] = l[OpHolders]
	l[OpFind] = layout{known: true, header: 8 + 8, owner: 1, text: true, maxText: MaxKeyLen}
	return l
}()

// AppendRequest appends the encoding of r to dst. If a server would reject r as malformed, it returns
// dst unchanged and a *Refusal. The caller must send ops of version 2 only on a version 2 session.
func AppendRequest(dst []byte, r *Request) ([]byte, error) {
	if err := r.validate(); err != nil {
		return dst, err
	}

	dst = append(dst, byte(r.Op))
	switch r.Op {
	case OpAcquire:
		dst = append(dst, r.Wait, r.Lease)
		dst = binary.BigEndian.AppendUint64(dst, r.Owner)
	case OpRelease, OpAbandon:
		dst = binary.BigEndian.AppendUint64(dst, r.Owner)
		dst = binary.BigEndian.AppendUint64(dst, r.Token)
	case OpKeep:
		dst = append(dst, r.Lease)
		dst = binary.BigEndian.AppendUint64(dst, r.Owner)
		dst = binary.BigEndian.AppendUint64(dst, r.Token)
	case OpHello:
		dst = append(dst, r.Version)
		dst = binary.BigEndian.AppendUint64(dst, r.Owner)
	case OpAcquireExt:
		dst = binary.BigEndian.AppendUint32(dst, r.WaitMS)
		dst = binary.BigEndian.AppendUint32(dst, r.LeaseMS)
		dst = binary.BigEndian.AppendUint32(dst, r.Limit)
		dst = binary.BigEndian.AppendUint32(dst, r.WaitedMS)
		return r.appendAcquireTail(dst), nil
	case OpRun:
		dst = binary.BigEndian.AppendUint32(dst, r.WaitMS)
		dst = binary.BigEndian.AppendUint32(dst, r.LeaseMS)
		dst = binary.BigEndian.AppendUint32(dst, r.PeriodMS)
		dst = binary.BigEndian.AppendUint32(dst, r.CallMS)
		return r.appendAcquireTail(dst), nil
	case OpShorten:
		dst = binary.BigEndian.AppendUint32(dst, r.LeaseMS)
		dst = binary.BigEndian.AppendUint64(dst, r.Owner)
		dst = binary.BigEndian.AppendUint64(dst, r.Token)
		dst = binary.BigEndian.AppendUint64(dst, r.LeaseVersion)
	case OpKeepExt, OpRegrant:
		dst = binary.BigEndian.AppendUint32(dst, r.LeaseMS)
		dst = binary.BigEndian.AppendUint64(dst, r.Owner)
		dst = binary.BigEndian.AppendUint64(dst, r.Token)
	case OpReleaseAfter:
		dst = binary.BigEndian.AppendUint32(dst, r.DelayMS)
		dst = binary.BigEndian.AppendUint64(dst, r.Owner)
		dst = binary.BigEndian.AppendUint64(dst, r.Token)
	case OpReport, OpSuccess:
		dst = binary.BigEndian.AppendUint32(dst, r.DelayMS)
		dst = binary.BigEndian.AppendUint64(dst, r.Owner)
		dst = binary.BigEndian.AppendUint64(dst, r.Token)
		dst = binary.BigEndian.AppendUint32(dst, r.Result)
		if r.Op == OpSuccess {
			dst = binary.BigEndian.AppendUint32(dst, r.PeriodMS)
			dst = binary.BigEndian.AppendUint32(dst, r.CallMS)
			dst = binary.BigEndian.AppendUint32(dst, r.AgeMS)
		}
	case OpHolders:
		dst = binary.BigEndian.AppendUint32(dst, r.WaitMS)
		dst = binary.BigEndian.AppendUint64(dst, r.Owner)
		dst = binary.BigEndian.AppendUint64(dst, r.HoldersVersion)
		dst = binary.BigEndian.AppendUint64(dst, r.Token)
	case OpFind:
		dst = binary.BigEndian.AppendUint64(dst, r.Owner)
		dst = binary.BigEndian.AppendUint64(dst, r.Holder)
	default: // OpCancel, OpQuery, OpPing, OpSecret, OpNotStarted: validate rejects all other ops
		dst = binary.BigEndian.AppendUint64(dst, r.Owner)
	}

	if requestLayouts2[r.Op].text {
		dst = append(dst, r.Text...)
	}
	return append(dst, newline), nil
}

// appendAcquireTail appends the fields with which OpAcquireExt and OpRun end, and the newline.
func (r *Request) appendAcquireTail(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, r.Owner)
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(r.Text)))
	dst = append(dst, r.Text...)
	dst = append(dst, r.Value...)
	return append(dst, newline)
}

// validate checks the request's content. The encoder and the decoder both use it, so they cannot
// disagree.
func (r *Request) validate() error {
	var code Code
	var reason string
	switch r.Op {
	case OpAcquire, OpKeep:
		code, reason = checkKey(r.Text)
		if code == 0 && r.Lease == 0 {
			code = CodeBadLease
			reason = reasonLease
		}
	case OpRelease, OpAbandon, OpQuery, OpNotStarted:
		code, reason = checkKey(r.Text)
	case OpHello:
		if r.Version != Version && r.Version != Version2 {
			return refuse(CodeBadVersion, 0, reasonVersion2)
		}
		code, reason = checkLabel(r.Text)
	case OpSecret:
		code, reason = checkSecret(r.Text)
	case OpAcquireExt, OpKeepExt, OpReleaseAfter, OpHolders, OpFind, OpShorten, OpRegrant, OpReport, OpRun, OpSuccess:
		code, reason = r.checkVersion2()
	case OpCancel, OpPing: // they have only an owner, and every owner is valid
	default:
		return refuse(CodeUnknownOp, 0, reasonUnknownOp)
	}

	if code != 0 {
		return refuse(code, r.Owner, reason)
	}
	return nil
}

// decode fills r from one complete frame of a known op and validates it. Text and Value alias frame.
func (r *Request) decode(frame []byte) error {
	// Version 2 only adds ops, so its table serves both versions.
	l := &requestLayouts2[frame[0]]
	*r = Request{Op: Op(frame[0]), Owner: binary.BigEndian.Uint64(frame[l.owner:])}
	if l.text {
		r.Text = frame[1+l.header : len(frame)-1]
	}

	switch r.Op {
	case OpAcquire:
		r.Wait, r.Lease = frame[1], frame[2] // one statement, so that the compiler can copy both bytes in one move
	case OpRelease, OpAbandon:
		r.Token = binary.BigEndian.Uint64(frame[9:])
	case OpKeep:
		r.Lease = frame[1]
		r.Token = binary.BigEndian.Uint64(frame[10:])
	case OpHello:
		r.Version = frame[1]
	case OpAcquireExt, OpRun:
		r.WaitMS = binary.BigEndian.Uint32(frame[1:])
		r.LeaseMS = binary.BigEndian.Uint32(frame[5:])
		if r.Op == OpRun {
			r.PeriodMS = binary.BigEndian.Uint32(frame[9:])
			r.CallMS = binary.BigEndian.Uint32(frame[13:])
		} else {
			r.Limit = binary.BigEndian.Uint32(frame[9:])
			r.WaitedMS = binary.BigEndian.Uint32(frame[13:])
		}

		// The text is the key followed by the value, with no separator.
		keyLen := int(binary.BigEndian.Uint16(frame[25:]))
		if keyLen > len(r.Text) {
			return refuse(CodeBadKey, r.Owner, reasonKeyLen)
		}
		r.Text, r.Value = r.Text[:keyLen], r.Text[keyLen:]
	case OpKeepExt, OpRegrant:
		r.LeaseMS = binary.BigEndian.Uint32(frame[1:])
		r.Token = binary.BigEndian.Uint64(frame[13:])
	case OpShorten:
		r.LeaseMS = binary.BigEndian.Uint32(frame[1:])
		r.Token = binary.BigEndian.Uint64(frame[13:])
		r.LeaseVersion = binary.BigEndian.Uint64(frame[21:])
	case OpReleaseAfter:
		r.DelayMS = binary.BigEndian.Uint32(frame[1:])
		r.Token = binary.BigEndian.Uint64(frame[13:])
	case OpReport, OpSuccess:
		r.DelayMS = binary.BigEndian.Uint32(frame[1:])
		r.Token = binary.BigEndian.Uint64(frame[13:])
		r.Result = binary.BigEndian.Uint32(frame[21:])
		if r.Op == OpSuccess {
			r.PeriodMS = binary.BigEndian.Uint32(frame[25:])
			r.CallMS = binary.BigEndian.Uint32(frame[29:])
			r.AgeMS = binary.BigEndian.Uint32(frame[33:])
		}
	case OpHolders:
		r.WaitMS = binary.BigEndian.Uint32(frame[1:])
		r.HoldersVersion = binary.BigEndian.Uint64(frame[13:])
		r.Token = binary.BigEndian.Uint64(frame[21:])
	case OpFind:
		r.Holder = binary.BigEndian.Uint64(frame[9:])
	}
	return r.validate()
}

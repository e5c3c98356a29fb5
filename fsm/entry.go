package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"
)

// Kind is the type of an operation. The values are part of the persistent format: never renumber a
// kind or change its meaning.
type Kind uint8

// The operations of a log entry.
const (
	KindTakeover Kind = iota + 1 // a new leader starts an epoch
	KindTick                     // only advances the cluster clock
	KindGrant
	KindRelease
	KindKeep
	KindExpire
	// Encoded kinds of a grant, release or renewal that carries an identity. In a decoded Op, Kind is
	// KindGrant, KindRelease or KindKeep, and Identity is set.
	kindGrantWithIdentity
	kindReleaseWithIdentity
	kindKeepWithIdentity
	KindStage // stages a grant from a backup for the next takeover
	// Encoded kind of a takeover that commits staged grants.
	kindTakeoverStaged
	// Encoded kinds of extended operations; see Op.Extended.
	kindGrantExtended
	kindKeepExtended
	kindReleaseDelayed
	kindStageExtended
	KindBreak // ends a grant, even one that was released with a delay; always extended
	KindPause // replaces the pause
)

// Limits on the content of an entry. Lengths are in bytes. The limits are part of the persistent
// format: a version with a lower limit would reject longer content as corrupt.
const (
	MaxKeyLen   = 512
	MaxTextLen  = 1024
	MaxLease    = 255 * time.Second // of an operation that is not extended
	entryFormat = 1
	// maxStamp is 146 years, which leaves headroom to add a lease without overflow.
	maxStamp = time.Duration(1 << 62)
)

var (
	// ErrVersion means that the entry or snapshot was written by a newer version of holdfast.
	ErrVersion = errors.New("unknown format version")
	// ErrCorrupt means that an entry is truncated or malformed.
	ErrCorrupt = errors.New("corrupt log entry")
)

// Takeover is the first operation that a new leader commits. It identifies the leader and starts an
// epoch.
type Takeover struct {
	NodeID     string
	ClientAddr string
	AdminAddr  string
	TokenFloor uint64   // all later tokens are greater than this
	ClusterID  [16]byte // adopted only if the table has no id yet
	// Staged is the number of staged grants to commit. If a different number is staged, none is
	// committed.
	Staged uint64
	// Unused is the value that Table.Unused returned to the leader beforehand. If it still equals the
	// last token, the staged grants keep their original tokens.
	Unused uint64
}

// Op is one operation. Which fields matter depends on Kind.
type Op struct {
	Kind        Kind
	Key         string        // all but Takeover, Tick and Pause; 1 to 512 bytes
	Token       uint64        // Release, Keep, Expire, Stage, Break
	Owner       uint64        // Grant, Stage: the acquire's correlation number
	Lease       time.Duration // Grant, Keep, Stage: whole milliseconds, 1 s to MaxExtendedLease
	Label, Addr string        // Grant, Stage: describe the client, for operators
	// Identity is the authenticated client, if any. A grant belongs to the identity that acquired it,
	// and a release or renewal by another identity is rejected. If Identity is empty, the token alone
	// authorizes the operation: clusters without authentication and the leader itself rely on that.
	Identity string    // Grant, Release, Keep, Stage
	Takeover *Takeover // Takeover; must be the only operation in its entry

	Value    string        // Grant, Stage: at most MaxValueLen bytes
	Delay    time.Duration // Release: how long the grant keeps its slot. Pause: its length. Whole milliseconds
	Limit    uint32        // Grant, Stage: 1 to MaxLimit, or Unlimited; 0 means 1
	Slot     uint32        // Stage
	Released bool          // Stage: the grant was released with a delay of Lease
}

// Entry is one log entry: a batch of operations executed at one instant of the
// cluster clock.
type Entry struct {
	Epoch uint64        // log index of the leader's Takeover; 0 in a Takeover
	Stamp time.Duration // the leader's cluster time at proposal, 0 to 2^62 ns
	Ops   []Op
}

// AppendEntry appends the encoding of e to dst. If Apply would reject the entry, it returns dst
// unchanged and an error.
func AppendEntry(dst []byte, e *Entry) ([]byte, error) {
	if e.Stamp < 0 || e.Stamp > maxStamp {
		return dst, fmt.Errorf("%w: stamp %d ns, must be 0 to %d", ErrCorrupt, e.Stamp, maxStamp)
	}

	b := append(dst, entryFormat)
	b = binary.BigEndian.AppendUint64(b, e.Epoch)
	b = binary.BigEndian.AppendUint64(b, uint64(e.Stamp))
	b = binary.AppendUvarint(b, uint64(len(e.Ops)))

	for i := range e.Ops {
		op := &e.Ops[i]
		if err := op.validate(len(e.Ops)); err != nil {
			return dst, fmt.Errorf("operation %d: %w", i, err)
		}
		b = op.append(b)
	}
	return b, nil
}

// validate checks op against the limits of the format. The encoder and the decoder share it, so that a leader cannot
// propose an entry that would stop the replicas.
func (op *Op) validate(opsInEntry int) error {
	switch op.Kind {
	case KindTick:
		return nil
	case KindPause:
		return validatePause(op.Delay)
	case KindTakeover:
		if opsInEntry != 1 || op.Takeover == nil {
			return fmt.Errorf("%w: a takeover must be the only operation in its entry", ErrCorrupt)
		}
		t := op.Takeover
		if len(t.NodeID) > MaxTextLen || len(t.ClientAddr) > MaxTextLen || len(t.AdminAddr) > MaxTextLen {
			return fmt.Errorf("%w: takeover node ID or address is longer than %d bytes", ErrCorrupt, MaxTextLen)
		}
		return nil
	case KindGrant, KindKeep, KindRelease, KindExpire, KindStage, KindBreak: // checked below
	default:
		return fmt.Errorf("%w: operation kind %d", ErrVersion, op.Kind)
	}

	if len(op.Key) == 0 || len(op.Key) > MaxKeyLen {
		return fmt.Errorf("%w: invalid key length %d", ErrCorrupt, len(op.Key))
	}
	if op.Kind == KindStage && op.Token == noToken {
		return fmt.Errorf("%w: staged grant has no token", ErrCorrupt)
	}

	if op.Extended() {
		if err := op.validateExtended(); err != nil {
			return err
		}
	} else if op.hasLease() && op.Lease < time.Second {
		return fmt.Errorf("%w: invalid lease %s", ErrCorrupt, op.Lease)
	}

	takesNoIdentity := op.Kind == KindExpire || op.Kind == KindBreak
	if op.Identity != "" && takesNoIdentity {
		return fmt.Errorf("%w: an expiry or break must not have an identity", ErrCorrupt)
	}
	if len(op.Label) > MaxTextLen || len(op.Addr) > MaxTextLen || len(op.Identity) > MaxTextLen {
		return fmt.Errorf("%w: label, address or identity is longer than %d bytes", ErrCorrupt, MaxTextLen)
	}
	return nil
}

// append appends the encoding of op, which must be valid.
func (op *Op) append(b []byte) []byte {
	if op.Extended() {
		return op.appendExtended(b)
	}

	encodedKind := op.encodedKind()
	b = append(b, byte(encodedKind))
	switch op.Kind {
	case KindTakeover:
		t := op.Takeover
		b = appendText(b, t.NodeID)
		b = appendText(b, t.ClientAddr)
		b = appendText(b, t.AdminAddr)
		b = binary.BigEndian.AppendUint64(b, t.TokenFloor)
		b = append(b, t.ClusterID[:]...)
		if encodedKind == kindTakeoverStaged {
			b = binary.BigEndian.AppendUint64(b, t.Staged)
			b = binary.BigEndian.AppendUint64(b, t.Unused)
		}
		return b
	case KindPause:
		return appendMillis(b, op.Delay)
	case KindStage:
		b = appendText(b, op.Key)
		b = append(b, byte(op.Lease/time.Second))
		b = binary.BigEndian.AppendUint64(b, op.Token)
		b = binary.BigEndian.AppendUint64(b, op.Owner)
		b = appendText(b, op.Label)
		b = appendText(b, op.Addr)
		return appendText(b, op.Identity)
	case KindGrant:
		b = appendText(b, op.Key)
		b = append(b, byte(op.Lease/time.Second))
		b = binary.BigEndian.AppendUint64(b, op.Owner)
		b = appendText(b, op.Label)
		b = appendText(b, op.Addr)
	case KindKeep:
		b = appendText(b, op.Key)
		b = append(b, byte(op.Lease/time.Second))
		b = binary.BigEndian.AppendUint64(b, op.Token)
	case KindRelease, KindExpire:
		b = appendText(b, op.Key)
		b = binary.BigEndian.AppendUint64(b, op.Token)
	}

	hasIdentity := encodedKind != op.Kind // a takeover, whose kinds may differ too, has returned above
	if hasIdentity {
		b = appendText(b, op.Identity)
	}
	return b
}

// encodedKind returns the kind byte to write. Operations with an identity and takeovers with staged
// grants have kinds of their own, so that a version without these features stops at the entry instead
// of ignoring the extra fields.
func (op *Op) encodedKind() Kind {
	if op.Kind == KindTakeover && op.Takeover.Staged > 0 {
		return kindTakeoverStaged
	}
	if op.Identity != "" {
		switch op.Kind {
		case KindGrant:
			return kindGrantWithIdentity
		case KindRelease:
			return kindReleaseWithIdentity
		case KindKeep:
			return kindKeepWithIdentity
		}
	}
	return op.Kind
}

func appendText(b []byte, s string) []byte {
	b = binary.AppendUvarint(b, uint64(len(s)))
	return append(b, s...)
}

package fsm

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"
)

// Limits of extended operations. Like the other limits, they are part of the persistent format.
const (
	MaxLimit         = 65535          // highest finite limit
	Unlimited        = math.MaxUint32 // the limit of a read lock
	MaxHolders       = 65535          // per key, whatever their limits
	MaxValueLen      = 1024
	MaxExtendedLease = 24 * time.Hour // also the longest delay of a release
)

// Extended reports whether op needs one of the kinds that came with version 2 of the client protocol. A
// leader may propose it only once every member understands them.
func (op *Op) Extended() bool {
	switch op.Kind {
	case KindRelease:
		return op.Delay != 0
	case KindKeep:
		return !fitsInSeconds(op.Lease)
	case KindGrant:
		return !fitsInSeconds(op.Lease) || op.Limit > 1 || op.Value != ""
	case KindStage:
		return !fitsInSeconds(op.Lease) || op.Limit > 1 || op.Value != "" || op.Slot != 0 || op.Released
	}
	return op.Kind == KindBreak
}

// fitsInSeconds reports whether the one-byte lease of the kinds that are not extended can express lease.
func fitsInSeconds(lease time.Duration) bool { return lease <= MaxLease && lease%time.Second == 0 }

func (op *Op) hasLease() bool {
	return op.Kind == KindGrant || op.Kind == KindKeep || op.Kind == KindStage
}

// limit returns op.Limit, in which 0 stands for 1.
func (op *Op) limit() uint32 { return max(op.Limit, 1) }

func (op *Op) validateExtended() error {
	shortest := time.Second
	if op.Kind == KindStage && op.Released {
		shortest = time.Millisecond // the lease is the delay
	}

	switch {
	case op.hasLease() && !validMillis(op.Lease, shortest):
		return fmt.Errorf("%w: invalid lease %s", ErrCorrupt, op.Lease)
	case op.Kind == KindRelease && !validMillis(op.Delay, time.Millisecond):
		return fmt.Errorf("%w: invalid delay %s", ErrCorrupt, op.Delay)
	case op.Limit > MaxLimit && op.Limit != Unlimited:
		return fmt.Errorf("%w: invalid limit %d", ErrCorrupt, op.Limit)
	case op.Slot >= min(op.limit(), MaxHolders): // the lowest free slot is below the number of holders
		return fmt.Errorf("%w: invalid slot %d for limit %d", ErrCorrupt, op.Slot, op.limit())
	case len(op.Value) > MaxValueLen:
		return fmt.Errorf("%w: value is longer than %d bytes", ErrCorrupt, MaxValueLen)
	}
	return nil
}

func validMillis(d, shortest time.Duration) bool {
	return d >= shortest && d <= MaxExtendedLease && d%time.Millisecond == 0
}

func (op *Op) appendExtended(b []byte) []byte {
	switch op.Kind {
	case KindGrant:
		b = append(b, byte(kindGrantExtended))
		return op.appendHolder(b)
	case KindStage:
		b = append(b, byte(kindStageExtended))
		b = op.appendHolder(b)
		b = binary.BigEndian.AppendUint64(b, op.Token)
		return appendPlacement(b, op.Slot, op.Released)
	case KindKeep:
		b = append(b, byte(kindKeepExtended))
		b = appendText(b, op.Key)
		b = appendMillis(b, op.Lease)
	case KindRelease:
		b = append(b, byte(kindReleaseDelayed))
		b = appendText(b, op.Key)
		b = appendMillis(b, op.Delay)
	case KindBreak:
		b = append(b, byte(KindBreak))
		b = appendText(b, op.Key)
		return binary.BigEndian.AppendUint64(b, op.Token)
	}

	// A renewal and a delayed release end with the same fields.
	b = binary.BigEndian.AppendUint64(b, op.Token)
	return appendText(b, op.Identity)
}

// appendHolder appends the fields that grant and stage operations have in common.
func (op *Op) appendHolder(b []byte) []byte {
	b = appendText(b, op.Key)
	b = appendMillis(b, op.Lease)
	b = binary.BigEndian.AppendUint64(b, op.Owner)
	for _, text := range [...]string{op.Label, op.Addr, op.Identity, op.Value} {
		b = appendText(b, text)
	}
	return binary.BigEndian.AppendUint32(b, op.limit())
}

func appendMillis(b []byte, d time.Duration) []byte {
	return binary.BigEndian.AppendUint32(b, uint32(d/time.Millisecond))
}

// appendPlacement appends a grant's slot, and whether it occupies that slot only for the delay of a release.
func appendPlacement(b []byte, slot uint32, released bool) []byte {
	b = binary.BigEndian.AppendUint16(b, uint16(slot))
	if released {
		return append(b, 1)
	}
	return append(b, 0)
}

// extendedOp decodes the fields of an operation whose Kind is still the encoded one.
func (d *decoder) extendedOp(op *Op) {
	op.Key = d.text()
	switch op.Kind {
	case kindGrantExtended:
		op.Kind = KindGrant
		d.holder(op)
	case kindStageExtended:
		op.Kind = KindStage
		d.holder(op)
		op.Token = d.u64()
		op.Slot, op.Released = d.placement()
	case kindKeepExtended:
		op.Kind = KindKeep
		op.Lease = d.millis()
		op.Token = d.u64()
		op.Identity = d.text()
	case kindReleaseDelayed:
		op.Kind = KindRelease
		op.Delay = d.millis()
		op.Token = d.u64()
		op.Identity = d.text()
	case KindBreak:
		op.Token = d.u64()
	}

	if !op.Extended() { // every operation has exactly one encoding
		d.fail("use of an extended kind")
	}
}

// holder reads what appendHolder writes after the key.
func (d *decoder) holder(op *Op) {
	op.Lease = d.millis()
	op.Owner = d.u64()
	op.Label = d.text()
	op.Addr = d.text()
	op.Identity = d.text()
	op.Value = d.text()
	op.Limit = d.limit()
}

func (d *decoder) limit() uint32 {
	limit := d.u32()
	if limit == 0 {
		d.fail("limit")
	}
	return limit
}

// placement reads what appendPlacement writes: two bytes for the slot, and one that is 0 or 1.
func (d *decoder) placement() (slot uint32, released bool) {
	p := d.take(3, "slot")
	if p == nil || p[2] > 1 {
		d.fail("slot")
		return 0, false
	}
	return uint32(binary.BigEndian.Uint16(p)), p[2] == 1
}

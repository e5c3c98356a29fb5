package fsm

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"
	"unsafe"
)

// DecodeEntry decodes one entry. It returns ErrVersion for an unknown format or operation and
// ErrCorrupt for truncated or malformed input. Allocation is bounded by len(b), regardless of the
// counts and lengths in the input. The returned entry does not alias b.
func DecodeEntry(b []byte) (*Entry, error) {
	e := new(Entry)
	if err := e.decode(slices.Clone(b)); err != nil {
		return nil, err
	}
	return e, nil
}

// minKeyedOp is the minimum encoded size of an operation with a key: kind, key length, a one-byte key
// and a token.
const minKeyedOp = 1 + 1 + 1 + 8

// decode decodes b into e, reusing the capacity of e.Ops. The strings in e alias b, so b must not
// change while they are in use. Clone any string that must outlive the entry.
func (e *Entry) decode(b []byte) error {
	e.Ops = e.Ops[:0]
	if len(b) == 0 {
		return fmt.Errorf("%w: empty", ErrCorrupt)
	}
	if b[0] != entryFormat {
		return fmt.Errorf("%w: entry format %d, supported format is %d", ErrVersion, b[0], entryFormat)
	}

	d := decoder{b: b[1:], input: unsafe.String(&b[0], len(b))}
	e.Epoch = d.u64()
	e.Stamp = time.Duration(d.u64())
	opCount := d.uvarint()
	if e.Stamp < 0 || e.Stamp > maxStamp {
		d.fail("stamp")
	}
	if opCount > uint64(len(d.b)) { // every operation takes at least one byte
		d.fail("operation count")
	}
	if d.err != nil {
		return d.err
	}

	// Preallocate by the input size, so that a bogus count costs little. Only ticks and pauses are shorter than
	// minKeyedOp, and leaders do not batch many of them; append grows the slice if they do.
	e.Ops = slices.Grow(e.Ops, min(int(opCount), len(d.b)/minKeyedOp+1))
	for i := range int(opCount) {
		e.Ops = append(e.Ops, Op{})
		op := &e.Ops[i]
		d.op(op)
		if d.err == nil {
			d.err = op.validate(int(opCount))
		}
		if d.err != nil {
			return fmt.Errorf("operation %d: %w", i, d.err)
		}
	}

	if len(d.b) != 0 {
		return fmt.Errorf("%w: %d trailing bytes after the last operation", ErrCorrupt, len(d.b))
	}
	return nil
}

// decoder consumes fields from b. Errors are sticky: after the first one, every read returns zero.
// input is the complete input, of which b is the unread suffix; text returns substrings of it.
type decoder struct {
	b     []byte
	input string
	err   error
}

// fail records that the named field is invalid, unless an earlier one was. It discards the rest of the input, so
// that all later reads fail too.
func (d *decoder) fail(what string) {
	if d.err == nil {
		d.err = fmt.Errorf("%w: invalid %s", ErrCorrupt, what)
	}
	d.b = nil
}

// take consumes n bytes of the named field. It returns nil if there are fewer.
func (d *decoder) take(n int, what string) []byte {
	if n > len(d.b) {
		d.fail(what)
		return nil
	}
	p := d.b[:n]
	d.b = d.b[n:]
	return p
}

func (d *decoder) u8() byte {
	if p := d.take(1, "byte"); p != nil {
		return p[0]
	}
	return 0
}

func (d *decoder) u32() uint32 {
	if p := d.take(4, "number"); p != nil {
		return binary.BigEndian.Uint32(p)
	}
	return 0
}

// millis reads a lease or delay of the extended formats.
func (d *decoder) millis() time.Duration { return time.Duration(d.u32()) * time.Millisecond }

// seconds reads a lease of the other formats.
func (d *decoder) seconds() time.Duration { return time.Duration(d.u8()) * time.Second }

func (d *decoder) u64() uint64 {
	if p := d.take(8, "number"); p != nil {
		return binary.BigEndian.Uint64(p)
	}
	return 0
}

func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.b)
	if n <= 0 {
		d.fail("length")
		return 0
	}
	d.b = d.b[n:]
	return v
}

// bytes reads a length-prefixed string. The result aliases the input.
func (d *decoder) bytes() []byte {
	n := d.uvarint()
	if n > MaxTextLen {
		d.fail("text length")
		return nil
	}
	return d.take(int(n), "text")
}

// text reads a length-prefixed string without allocating: the result is the substring of d.input that was just read.
func (d *decoder) text() string {
	n := len(d.bytes())
	if n == 0 {
		return ""
	}
	end := len(d.input) - len(d.b)
	return d.input[end-n : end]
}

// op decodes one operation into op, which must be zero. It reads no fields of an unknown kind, and leaves it to
// Op.validate to reject that.
func (d *decoder) op(op *Op) {
	encodedKind := Kind(d.u8())
	op.Kind = encodedKind
	switch encodedKind {
	case kindGrantWithIdentity:
		op.Kind = KindGrant
	case kindReleaseWithIdentity:
		op.Kind = KindRelease
	case kindKeepWithIdentity:
		op.Kind = KindKeep
	case kindTakeoverStaged:
		op.Kind = KindTakeover
	case kindGrantExtended, kindKeepExtended, kindReleaseDelayed, kindStageExtended, KindBreak:
		d.extendedOp(op)
		return
	}

	switch op.Kind {
	case KindTakeover:
		t := &Takeover{NodeID: d.text(), ClientAddr: d.text(), AdminAddr: d.text(), TokenFloor: d.u64()}
		copy(t.ClusterID[:], d.take(len(t.ClusterID), "cluster id"))
		op.Takeover = t
		if encodedKind == kindTakeoverStaged {
			t.Staged = d.u64()
			t.Unused = d.u64()
			if t.Staged == 0 {
				d.fail("number of staged grants")
			}
		}
		return
	case KindPause:
		op.Delay = d.millis()
	case KindStage:
		op.Key = d.text()
		op.Lease = d.seconds()
		op.Token = d.u64()
		op.Owner = d.u64()
		op.Label = d.text()
		op.Addr = d.text()
		op.Identity = d.text()
		return
	case KindGrant:
		op.Key = d.text()
		op.Lease = d.seconds()
		op.Owner = d.u64()
		op.Label = d.text()
		op.Addr = d.text()
	case KindKeep:
		op.Key = d.text()
		op.Lease = d.seconds()
		op.Token = d.u64()
	case KindRelease, KindExpire:
		op.Key = d.text()
		op.Token = d.u64()
	}

	hasIdentity := op.Kind != encodedKind // a takeover, whose kinds may differ too, has returned above
	if hasIdentity {
		// An empty identity would be treated as no identity, which skips the ownership check.
		op.Identity = d.text()
		if op.Identity == "" {
			d.fail("identity")
		}
	}
}

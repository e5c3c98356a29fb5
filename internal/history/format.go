package history

import (
	"encoding/binary"
	"hash/crc32"
	"strconv"
	"time"

	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

var crcTable = crc32.MakeTable(crc32.Castagnoli)

// block holds a stream's rows for the log entries after one index, up to and including another.
type block struct {
	after, through uint64
	from, to       int64  // the time of the first of those entries, and the latest time of any
	entries        []byte // append-only, so that a query may read a copy of the slice without a lock
	rows           int    // not stored
}

// carries reports whether the block begins with rows from the gap before it.
func (b *block) carries() bool {
	index, n := binary.Uvarint(b.entries)
	return n > 0 && index <= b.after
}

const (
	frameLen  = 4 + 4 // length and checksum
	headerLen = 4 * 8 // after, through, from and to
)

// appendTo appends the encoded block to dst.
func (b *block) appendTo(dst []byte) []byte {
	start := len(dst)
	dst = append(dst, make([]byte, frameLen)...) // filled in once the body is known
	for _, n := range [...]uint64{b.after, b.through, uint64(b.from), uint64(b.to)} {
		dst = binary.BigEndian.AppendUint64(dst, n)
	}
	dst = append(dst, b.entries...)

	body := dst[start+frameLen:]
	binary.BigEndian.PutUint32(dst[start:], uint32(len(body)))
	binary.BigEndian.PutUint32(dst[start+4:], crc32.Checksum(body, crcTable))
	return dst
}

// parseBlocks returns the blocks of a segment before the first torn or corrupt one, and their size. They alias data.
func parseBlocks(data []byte) (blocks []block, size int64) {
	for len(data) >= frameLen+headerLen {
		n := int64(binary.BigEndian.Uint32(data))
		if n < headerLen || n > int64(len(data)-frameLen) {
			break
		}
		body := data[frameLen : frameLen+n]
		if crc32.Checksum(body, crcTable) != binary.BigEndian.Uint32(data[4:]) {
			break
		}

		field := func(i int) uint64 { return binary.BigEndian.Uint64(body[8*i:]) }
		blocks = append(blocks, block{
			after: field(0), through: field(1), from: int64(field(2)), to: int64(field(3)),
			entries: body[headerLen:],
		})

		data = data[frameLen+n:]
		size += frameLen + n
	}
	return blocks, size
}

// The flags of a row.
const (
	hasHeld = 1 << iota
	hasHolder
	hasSlot
	hasDelay
	hasBy
)

// holder is the part of a row that consecutive rows tend to share.
type holder struct {
	label, addr, identity string
	limit, result         uint32
	lease                 time.Duration
}

// resultShift places a job's result in the upper half of the field limit. That half is 0 in rows from before release 0.19.
const resultShift = 32

// rowWriter encodes one entry's rows for one stream.
type rowWriter struct {
	buf  []byte
	rows int
	last holder
	by   string // of the last row; aliases the entry
}

// add appends the row for e.
func (w *rowWriter) add(e *ending) {
	var flags byte
	start := len(w.buf)
	b := append(w.buf, 0) // the place of the flags
	b = binary.AppendUvarint(b, e.Token)
	b = appendText(b, e.key)
	if e.held >= 0 {
		flags |= hasHeld
		b = binary.AppendUvarint(b, uint64(e.held))
	}

	h := holder{e.Label, e.Addr, e.Identity, e.Limit, e.Result, e.Lease}
	delay := e.Delay
	if e.Released { // the table has replaced the lease with the delay
		h.lease = 0
		delay = e.Lease
	}

	// A row without a holder inherits that of the previous row of its entry.
	if w.rows == 0 || h != w.last {
		flags |= hasHolder
		b = appendText(b, h.label)
		b = appendText(b, h.addr)
		b = appendText(b, h.identity)
		b = binary.AppendUvarint(b, uint64(h.result)<<resultShift|uint64(h.limit))
		b = binary.AppendUvarint(b, uint64(h.lease.Milliseconds()))
		w.last = h
	}

	if e.Slot != 0 {
		flags |= hasSlot
		b = binary.AppendUvarint(b, uint64(e.Slot))
	}
	if delay != 0 {
		flags |= hasDelay
		b = binary.AppendUvarint(b, uint64(delay.Milliseconds()))
	}
	if e.By != w.by {
		flags |= hasBy
		b = appendText(b, e.By)
		w.by = e.By
	}

	b[start] = flags
	w.buf = b
	w.rows++
}

// copyRow appends a row of another entry. The caller must copy all of an identity's rows, because they inherit its holder.
func (w *rowWriter) copyRow(r *rawRow) {
	start := len(w.buf)
	w.buf = append(w.buf, r.encoded...)

	// The row may have inherited its author from one that was not copied. That field is the last, so it can be added.
	if w.by != string(r.by) {
		w.by = string(r.by)
		if r.flags&hasBy == 0 {
			w.buf = appendText(w.buf, r.by)
			w.buf[start] |= hasBy
		}
	}
	w.rows++
}

// moveTo appends the rows to b as one entry, and resets the writer.
func (w *rowWriter) moveTo(b *block, index uint64, at int64) {
	if w.rows == 0 {
		return
	}

	for _, n := range [...]uint64{index, uint64(at), uint64(len(w.buf))} {
		b.entries = binary.AppendUvarint(b.entries, n)
	}
	b.entries = append(b.entries, w.buf...)
	b.rows += w.rows
	*w = rowWriter{buf: w.buf[:0]}
}

func appendText[T string | []byte](b []byte, s T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// rawRow is a decoded row whose text aliases its block.
type rawRow struct {
	encoded                        []byte
	flags                          byte
	index, token                   uint64
	at, held                       int64
	key, label, addr, identity, by []byte
	limit, lease, slot, delay      uint64
}

// eachRow calls f with the block's rows, oldest first. It stops at a malformed one.
func (b *block) eachRow(f func(*rawRow)) {
	var r rawRow
	entries := decoder{b: b.entries}
	for len(entries.b) > 0 {
		// r is reset only for each entry, because its rows inherit the holder and the author.
		r = rawRow{}
		r.index = entries.number()
		r.at = int64(entries.number())

		d := decoder{b: entries.text()}
		for len(d.b) > 0 {
			r.encoded = d.b
			r.flags = d.b[0]
			d.b = d.b[1:]

			r.token = d.number()
			r.key = d.text()
			r.held = int64(d.numberIf(r.flags&hasHeld != 0))
			if r.flags&hasHolder != 0 {
				r.label = d.text()
				r.addr = d.text()
				r.identity = d.text()
				r.limit = d.number()
				r.lease = d.number()
			}
			r.slot = d.numberIf(r.flags&hasSlot != 0)
			r.delay = d.numberIf(r.flags&hasDelay != 0)
			if r.flags&hasBy != 0 {
				r.by = d.text()
			}

			if d.failed {
				return
			}

			r.encoded = r.encoded[:len(r.encoded)-len(d.b)]
			f(&r)
		}
	}
}

func (r *rawRow) result() jobs.Result { return jobs.Unpack(uint32(r.limit >> resultShift)) }

// row returns a copy of r that does not alias the block.
func (r *rawRow) row(ended string, at Cursor) Row {
	row := Row{EndedAt: timeOf(r.at), Ended: ended, BrokenBy: string(r.by), DelayMS: int64(r.delay), at: at}
	row.Grant = Grant{
		Key: string(r.key), Token: strconv.FormatUint(r.token, 10),
		HolderIdentity: string(r.identity), HolderLabel: string(r.label), HolderAddr: string(r.addr),
		Slot: int(r.slot), LeaseMS: int64(r.lease),
	}

	result := r.result()
	row.Result = result.Kind.String()
	row.ExitCode = int(result.ExitCode)
	row.Mode, row.Limit = activity.ModeOf(uint32(r.limit))
	if r.flags&hasHeld != 0 {
		row.StartedAt = new(timeOf(r.at - r.held))
		row.DurationMS = new(r.held)
	}
	return row
}

func timeOf(ms int64) time.Time { return time.UnixMilli(ms).UTC() }

// decoder consumes fields from b. After an error it is empty, and every read returns zero.
type decoder struct {
	b      []byte
	failed bool
}

func (d *decoder) number() uint64 {
	v, n := binary.Uvarint(d.b)
	if n <= 0 {
		*d = decoder{failed: true}
		return 0
	}
	d.b = d.b[n:]
	return v
}

func (d *decoder) numberIf(present bool) uint64 {
	if !present {
		return 0
	}
	return d.number()
}

func (d *decoder) text() []byte {
	n := d.number()
	if n > uint64(len(d.b)) {
		*d = decoder{failed: true}
		return nil
	}

	text := d.b[:n]
	d.b = d.b[n:]
	return text
}

package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"
)

// Every row is checked with two sets of field values: all bytes 0A where the range allows it, and all
// bytes distinct, which detects swapped fields and bytes.
var (
	valuesAll0A = map[string]uint64{
		"wait": 0x0a, "lease": 0x0a, "owner": all0A, "token": all0A, "version": Version,
		"waited_ms": 0x0a0a0a0a, "holder": all0A, "remaining_ms": 0x0a0a0a0a, "waiters": 0x0a0a0a0a, "code": 9,
		"wait_ms": 0x0a0a0a, "lease_ms": 0x0a0a0a, "delay_ms": 0x0a0a0a, "limit": 0x0a0a, "queued_ms": 0x0a0a0a0a,
		"slot": 0x0a0a0a0a, "holders": 0x0a0a0a0a, "holders_version": all0A, "lease_version": all0A, "after": all0A, "next": all0A,
		"result": 0x0a0a0a0a, "cluster_id": all0A, "revision": 0x0a, "epoch": all0A, "node": all0A, "spread_ms": 0x0a0a0a0a, "role": 0x0a,
		"period_ms": 0x0a0a0a, "call_ms": 0x0a0a0a0a, "age_ms": 0x0a0a0a0a,
	}
	valuesDistinct = map[string]uint64{
		"wait": 0x31, "lease": 0x32, "owner": 0x4142434445464748, "token": 0x5152535455565758, "version": Version,
		"waited_ms": 0x61626364, "holder": 0x7172737475767778, "remaining_ms": 0x81828384, "waiters": 0x91929394, "code": 8,
		"wait_ms": 0x01111213, "lease_ms": 0x02141516, "delay_ms": 0x03171819, "limit": 0x2122, "queued_ms": 0x23242526,
		"lease_version": 0x2728292a2b2c2d2e,
		"slot":          0xa1a2a3a4, "holders": 0xa5a6a7a8, "holders_version": 0xb1b2b3b4b5b6b7b8, "after": 0xc1c2c3c4c5c6c7c8,
		"next": 0xd1d2d3d4d5d6d7d8, "cluster_id": 0xe1e2e3e4e5e6e7e8, "revision": 0x33, "result": 0x65666768,
		"epoch": 0xf1f2f3f4f5f6f7f8, "node": 0x3435363738393a3b, "spread_ms": 0x3c3d3e3f, "role": RoleLeader,
		"period_ms": 0x041a1b1c, "call_ms": 0x696a6b6c, "age_ms": 0x797a7b7c,
	}
	values = valuesAll0A // the set in use
)

// keyLen says how many of n bytes of text are the key, if the layout also has a value.
func keyLen(n int) int { return min(n, MaxKeyLen) }

// build assembles a frame from a layout cell alone, with n bytes of text.
func build(t *testing.T, layout string, n int) []byte {
	t.Helper()
	parts := codes(layout)
	frame := []byte(parts[0])
	for _, p := range parts[1 : len(parts)-1] {
		name, size, _ := strings.Cut(p, ":")
		if low, high := span(t, size); low != high {
			frame = append(frame, strings.Repeat("t", n)...)
			break
		}
		v, known := values[name]
		if name == "key_len" {
			v = uint64(keyLen(n))
		} else if !known {
			t.Fatalf("field %q in layout %s", name, layout)
		}
		for i := number(t, size) - 1; i >= 0; i-- {
			frame = append(frame, byte(v>>(8*i)))
		}
	}
	if parts[len(parts)-1] != "0A" {
		t.Fatalf("layout %s does not end in 0A", layout)
	}
	return append(frame, '\n')
}

// textSpan returns the limits of all of a layout's text, -1 if it has none.
func textSpan(t *testing.T, layout string) (low, high int) {
	t.Helper()
	for _, p := range codes(layout) {
		if _, size, ok := strings.Cut(p, ":"); ok && strings.Contains(size, "..") {
			l, h := span(t, size)
			low, high = low+l, high+h
		}
	}
	if high == 0 {
		return -1, -1
	}
	return low, high
}

// has returns the value of the first of the fields that the layout contains, and 0 if there is none.
func has(layout string, fields ...string) uint64 {
	for _, field := range fields {
		if strings.Contains(layout, "`"+field+":") {
			return values[field]
		}
	}
	return 0
}

func requestOf(op Op, layout string, n int) Request {
	r := Request{Op: op, Wait: uint8(has(layout, "wait")), Lease: uint8(has(layout, "lease")), Version: uint8(has(layout, "version")),
		Owner: has(layout, "owner"), Token: has(layout, "token", "after"), WaitMS: uint32(has(layout, "wait_ms")),
		LeaseMS: uint32(has(layout, "lease_ms")), DelayMS: uint32(has(layout, "delay_ms")), Limit: uint32(has(layout, "limit")),
		WaitedMS: uint32(has(layout, "queued_ms")), HoldersVersion: has(layout, "holders_version"), Holder: has(layout, "holder"),
		LeaseVersion: has(layout, "lease_version"), Result: uint32(has(layout, "result")),
		PeriodMS: uint32(has(layout, "period_ms")), CallMS: uint32(has(layout, "call_ms")), AgeMS: uint32(has(layout, "age_ms"))}
	if n >= 0 {
		r.Text = []byte(strings.Repeat("t", n))
	}
	if strings.Contains(layout, "`value:") {
		r.Text, r.Value = r.Text[:keyLen(n)], r.Text[keyLen(n):]
	}
	return r
}

func replyOf(op Op, layout string, n int) Reply {
	r := Reply{Op: op, Code: Code(has(layout, "code")), Version: uint8(has(layout, "version", "revision")), Owner: has(layout, "owner"),
		Token: has(layout, "token", "next"), Holder: has(layout, "holder"), WaitedMS: uint32(has(layout, "waited_ms")),
		RemainingMS: uint32(has(layout, "remaining_ms")), Waiters: uint32(has(layout, "waiters")),
		Slot: uint32(has(layout, "slot")), Holders: uint32(has(layout, "holders")), HoldersVersion: has(layout, "holders_version"),
		Epoch: has(layout, "epoch"), Node: has(layout, "node"), SpreadMS: uint32(has(layout, "spread_ms")), Role: uint8(has(layout, "role")),
		CallMS: uint32(has(layout, "call_ms")), AgeMS: uint32(has(layout, "age_ms"))}
	binary.BigEndian.PutUint64(r.ClusterID[8:], has(layout, "cluster_id"))
	if n >= 0 {
		r.Text = []byte(strings.Repeat("t", n))
	}
	return r
}

// direction is one of the two op tables and the codec it describes.
type direction struct {
	heading           string
	layouts, version1 *[256]layout
	encode            func(op Op, layout string, n int) ([]byte, error)
	decode            func(b []byte, op Op, layout string, n int) error // nil: decoded to what the layout says
}

var directions = []direction{
	{
		heading:  "4. Requests",
		layouts:  &requestLayouts2,
		version1: &requestLayouts,
		encode: func(op Op, layout string, n int) ([]byte, error) {
			r := requestOf(op, layout, n)
			return AppendRequest(nil, &r)
		},
		decode: func(b []byte, op Op, layout string, n int) error {
			var got Request
			err := afterHello2(bytes.NewReader(b)).Read(&got)
			if want := requestOf(op, layout, n); err == nil && !reflect.DeepEqual(got, want) {
				return fmt.Errorf("got %+v, want %+v", got, want)
			}
			return err
		},
	},
	{
		heading:  "5. Replies",
		layouts:  &replyLayouts2,
		version1: &replyLayouts,
		encode: func(op Op, layout string, n int) ([]byte, error) {
			r := replyOf(op, layout, n)
			return AppendReply(nil, &r)
		},
		decode: func(b []byte, op Op, layout string, n int) error {
			var got Reply
			err := NewReplyReader2(bytes.NewReader(b)).Read(&got)
			if want := replyOf(op, layout, n); err == nil && !reflect.DeepEqual(got, want) {
				return fmt.Errorf("got %+v, want %+v", got, want)
			}
			return err
		},
	},
}

// TestDocumentLayouts checks both op tables row by row, and that the codec
// knows no op that is not in them.
func TestDocumentLayouts(t *testing.T) {
	for _, dir := range directions {
		documented := map[byte]bool{}
		for _, row := range table(t, dir.heading) {
			op := codes(row["op"])[0][0]
			if documented[op] {
				t.Errorf("%s: %c twice", dir.heading, op)
			}
			documented[op] = true
			if known := dir.version1[op].known; known != (row["since"] == "1") {
				t.Errorf("%s: %c is since version %s, known to version 1: %v", dir.heading, op, row["since"], known)
			}
			t.Run(row["name"], func(t *testing.T) {
				for _, values = range []map[string]uint64{valuesAll0A, valuesDistinct} {
					dir.checkRow(t, op, row["layout"], row["frame bytes"])
				}
			})
		}
		for op := range dir.layouts {
			if dir.layouts[op].known != documented[byte(op)] {
				t.Errorf("%s: %q known to the codec: %v", dir.heading, rune(op), dir.layouts[op].known)
			}
		}
	}
}

// checkRow encodes and decodes the shortest and longest frame of a row, and checks that frames just
// outside those limits are rejected.
func (dir direction) checkRow(t *testing.T, op byte, layout, frameBytes string) {
	if codes(layout)[0] != string(op) {
		t.Errorf("layout begins with %s", codes(layout)[0])
	}
	low, high := textSpan(t, layout)
	for _, n := range []int{low, high} {
		frame := build(t, layout, n)
		if b, err := dir.encode(Op(op), layout, n); err != nil || !bytes.Equal(b, frame) {
			t.Errorf("encoded %x, %v\nwant %x", b, err, frame)
		}
		if err := dir.decode(frame, Op(op), layout, n); err != nil {
			t.Errorf("decode %x: %v", frame, err)
		}
	}
	least, most := span(t, frameBytes)
	if a, b := len(build(t, layout, low)), len(build(t, layout, high)); a != least || b != most {
		t.Errorf("%d..%d bytes, the table says %s", a, b, frameBytes)
	}
	if high < 0 {
		frame := build(t, layout, 0)
		frame[len(frame)-1] = 'x'
		if err := dir.decode(frame, Op(op), layout, -1); err == nil || errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("without 0A: %v", err)
		}
		return
	}
	if _, err := dir.encode(Op(op), layout, high+1); err == nil {
		t.Errorf("%d bytes of text encoded", high+1)
	}
	for _, n := range []int{low - 1, high + 1} {
		if n < 0 {
			continue
		}
		if err := dir.decode(build(t, layout, n), Op(op), layout, n); err == nil || errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("%d bytes of text: %v", n, err)
		}
	}
}

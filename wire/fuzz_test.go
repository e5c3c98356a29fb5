package wire

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"testing"
	"testing/iotest"
)

// FuzzRequests checks that no input causes a panic, that decoded requests round-trip to the same
// bytes, and that the result does not depend on how the stream is split into reads.
func FuzzRequests(f *testing.F) { fuzzRequests(f, NewRequestReader) }

// FuzzRequests2 is FuzzRequests on a version 2 session.
func FuzzRequests2(f *testing.F) { fuzzRequests(f, afterHello2) }

// FuzzNegotiation is FuzzRequests on a session whose first frame chooses the version.
func FuzzNegotiation(f *testing.F) { fuzzRequests(f, NewRequestReader2) }

func fuzzRequests(f *testing.F, newReader func(io.Reader) *RequestReader) {
	f.Add(append(golden(f, "request_hello_2"), golden(f, "request_acquire_extended")...))
	f.Add(encodeRequests(f, sampleRequests()))
	for name := range goldenRequests {
		f.Add(golden(f, name))
	}
	f.Add([]byte("A\x00\x00\x00\x00\x00\x00\x00\x00\x00\x0ak\nP12345678\n"))
	f.Add([]byte("Q12345678\n\nQ12345678\xff\nH\x02"))
	f.Fuzz(func(t *testing.T, in []byte) {
		whole, slow := newReader(bytes.NewReader(in)), newReader(iotest.OneByteReader(bytes.NewReader(in)))
		used := 0
		for {
			var a, b Request
			errA, errB := whole.Read(&a), slow.Read(&b)
			if !reflect.DeepEqual(errA, errB) || !reflect.DeepEqual(a, b) {
				t.Fatalf("at once: %+v, %v\nbytewise: %+v, %v", a, errA, b, errB)
			}
			if cap(whole.frames.buf) > bufferLen || cap(slow.frames.buf) > bufferLen {
				t.Fatal("the buffer grew beyond its bound")
			}
			var refusal *Refusal
			if errors.As(errA, &refusal) {
				checkRefusal(t, refusal)
				if refusal.Fatal {
					if err := whole.Read(&a); err != errA {
						t.Fatalf("after %v: %+v, %v", errA, a, err)
					}
					return
				}
				// The invalid frame was consumed: it had no 0A in its text.
				_, n := split(in[used:], &requestLayouts2)
				used += n
				continue
			}
			if errA != nil {
				if errA != io.EOF && errA != io.ErrUnexpectedEOF {
					t.Fatal(errA)
				}
				return
			}
			enc, err := AppendRequest(nil, &a)
			if err != nil || !bytes.HasPrefix(in[used:], enc) {
				t.Fatalf("%+v encodes to %x, %v", a, enc, err)
			}
			used += len(enc)
			var again Request
			if err := afterHello2(bytes.NewReader(enc)).Read(&again); err != nil || !reflect.DeepEqual(a, again) {
				t.Fatalf("%+v became %+v, %v", a, again, err)
			}
		}
	})
}

// checkRefusal verifies that a refusal from the codec can be encoded as a reply.
func checkRefusal(t *testing.T, r *Refusal) {
	t.Helper()
	if r.Fatal != r.Code.Fatal() || r.Reason == "" {
		t.Fatalf("%+v", *r)
	}
	if _, err := AppendReply(nil, &Reply{Op: OpRefused, Code: r.Code, Owner: r.Owner, Text: []byte(r.Reason)}); err != nil {
		t.Fatalf("%+v: %v", *r, err)
	}
}

// FuzzReplies is FuzzRequests for a client that reads from a misbehaving server.
func FuzzReplies(f *testing.F) { fuzzReplies(f, NewReplyReader, bufferLen) }

// FuzzReplies2 is FuzzReplies on a version 2 session.
func FuzzReplies2(f *testing.F) { fuzzReplies(f, NewReplyReader2, MaxReplyLen2) }

func fuzzReplies(f *testing.F, newReader func(io.Reader) *ReplyReader, maxBuffer int) {
	f.Add(encodeReplies(f, sampleReplies()))
	for name := range goldenReplies {
		f.Add(golden(f, name))
	}
	f.Add([]byte("E\xfa12345678new code\nP12345678\n"))
	f.Add([]byte("P123456789"))
	f.Fuzz(func(t *testing.T, in []byte) {
		whole, slow := newReader(bytes.NewReader(in)), newReader(iotest.OneByteReader(bytes.NewReader(in)))
		used := 0
		for {
			var a, b Reply
			errA, errB := whole.Read(&a), slow.Read(&b)
			if errA != errB || !reflect.DeepEqual(a, b) {
				t.Fatalf("at once: %+v, %v\nbytewise: %+v, %v", a, errA, b, errB)
			}
			if cap(whole.frames.buf) > maxBuffer || cap(slow.frames.buf) > maxBuffer {
				t.Fatal("the buffer grew beyond its bound")
			}
			if errA != nil {
				if errA != io.EOF && errA != io.ErrUnexpectedEOF && !errors.Is(errA, ErrMalformedReply) {
					t.Fatal(errA)
				}
				return
			}
			enc, err := AppendReply(nil, &a)
			if a.Op == OpRefused && !a.Code.Known() {
				// Tolerated when read, never sent.
				if err == nil || len(enc) != 0 {
					t.Fatalf("sent %+v", a)
				}
				used += 1 + 1 + 8 + len(a.Text) + 1
				continue
			}
			if err != nil || !bytes.HasPrefix(in[used:], enc) {
				t.Fatalf("%+v encodes to %x, %v", a, enc, err)
			}
			used += len(enc)
			var again Reply
			if err := newReader(bytes.NewReader(enc)).Read(&again); err != nil || !reflect.DeepEqual(a, again) {
				t.Fatalf("%+v became %+v, %v", a, again, err)
			}
		}
	})
}

// FuzzAppend passes arbitrary field values to the encoders. What they accept must decode to the same
// values; what they reject must leave dst unchanged.
func FuzzAppend(f *testing.F) {
	f.Add(byte('A'), byte(1), byte(1), byte(1), uint64(1), uint64(1), uint32(1), []byte("k"))
	f.Add(byte('X'), byte(1), byte(1), byte(1), uint64(1), uint64(3), uint32(1000), []byte("kv"))
	f.Add(byte('O'), byte(1), byte(1), byte(1), uint64(1), uint64(3), uint32(1), []byte("[]"))
	f.Add(byte('E'), byte(9), byte(0), byte(0), uint64(all0A), uint64(0), uint32(0), []byte("a\nb"))
	f.Fuzz(func(t *testing.T, op, x, y, z byte, owner, token uint64, n uint32, text []byte) {
		req := Request{Op: Op(op), Wait: x, Lease: y, Version: z, Owner: owner, Token: token, Text: text,
			WaitMS: n, LeaseMS: n, DelayMS: n, Limit: uint32(token), Value: text[min(int(x), len(text)):]}
		b, err := AppendRequest([]byte{1}, &req)
		if err != nil {
			var refusal *Refusal
			if !errors.As(err, &refusal) || !bytes.Equal(b, []byte{1}) {
				t.Fatalf("%x, %v", b, err)
			}
			checkRefusal(t, refusal)
		} else {
			var got Request
			if err := afterHello2(bytes.NewReader(b[1:])).Read(&got); err != nil || got.Op != req.Op || got.Owner != owner {
				t.Fatalf("%+v became %+v, %v", req, got, err)
			}
		}
		rep := Reply{Op: Op(op), Code: Code(x), Version: z, Owner: owner, Token: token, Holder: owner, WaitedMS: n, RemainingMS: n, Waiters: n,
			HoldersVersion: token, Text: text}
		b, err = AppendReply([]byte{1}, &rep)
		if err != nil {
			if !errors.Is(err, ErrMalformedReply) || !bytes.Equal(b, []byte{1}) {
				t.Fatalf("%x, %v", b, err)
			}
			return
		}
		var got Reply
		if err := NewReplyReader2(bytes.NewReader(b[1:])).Read(&got); err != nil || got.Op != rep.Op || got.Owner != owner {
			t.Fatalf("%+v became %+v, %v", rep, got, err)
		}
	})
}

// FuzzPage checks that no text causes a panic, and that an accepted list survives a round trip.
func FuzzPage(f *testing.F) {
	f.Add(goldenReplies["reply_holders"].Text)
	f.Add([]byte(`[{"token":"1","value":"\n\ud800"},null]`))
	f.Fuzz(func(t *testing.T, text []byte) {
		holders, err := ParsePage(text)
		if err != nil {
			if !errors.Is(err, ErrMalformedReply) {
				t.Fatal(err)
			}
			return
		}
		page, n := AppendPage(nil, holders)
		if _, err := AppendReply(nil, &Reply{Op: OpPage, HoldersVersion: 1, Text: page}); err != nil {
			t.Fatalf("%q: %v", page, err)
		}
		if again, err := ParsePage(page); err != nil || !reflect.DeepEqual(again, holders[:n]) {
			t.Fatalf("%+v became %+v, %v", holders[:n], again, err)
		}
	})
}

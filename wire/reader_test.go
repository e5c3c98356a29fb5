package wire

import (
	"bytes"
	"errors"
	"io"
	"os"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"
)

// all0A has 0A in every byte: no header may be searched for a newline.
const all0A = 0x0a0a0a0a0a0a0a0a

// sampleRequests holds 0A in every binary field, and text at both limits.
func sampleRequests() []Request {
	longKey, longLabel := []byte(strings.Repeat("k", MaxKeyLen)), []byte(strings.Repeat("l", MaxLabelLen))
	return []Request{
		{Op: OpHello, Version: 1, Owner: all0A, Text: []byte("host/app/1")},
		{Op: OpAcquire, Wait: 10, Lease: 10, Owner: all0A, Text: []byte("a")},
		{Op: OpRelease, Owner: all0A, Token: all0A, Text: []byte("ключ")},
		{Op: OpKeep, Lease: 10, Owner: all0A, Token: all0A, Text: []byte("k\x00\r")},
		{Op: OpCancel, Owner: all0A},
		{Op: OpQuery, Owner: all0A, Text: []byte(" ")},
		{Op: OpPing, Owner: all0A},
		{Op: OpKeep, Lease: 1, Token: 1<<64 - 1, Text: longKey},
		{Op: OpAcquire, Lease: 255, Wait: 255, Owner: 1<<64 - 1, Text: longKey},
		{Op: OpHello, Version: 1, Text: longLabel},
		{Op: OpSecret, Owner: all0A, Text: longLabel},
		{Op: OpHello, Version: 1, Text: []byte{}},
		{Op: OpAcquireExt, WaitMS: 0x0a0a0a, LeaseMS: 0x0a0a0a, Limit: 0x0a0a, WaitedMS: 0x0a0a0a0a, Owner: all0A, Text: []byte("ten bytes."), Value: []byte{}},
		{Op: OpAcquireExt, WaitMS: MaxWaitMS, LeaseMS: MaxLeaseMS, Limit: MaxLimit, Text: longKey, Value: bytes.Repeat([]byte("v"), MaxValueLen)},
		{Op: OpKeepExt, LeaseMS: MinLeaseMS, Owner: all0A, Token: all0A, Text: []byte("k")},
		{Op: OpReleaseAfter, DelayMS: MaxLeaseMS, Owner: all0A, Token: all0A, Text: []byte("k")},
		{Op: OpReleaseAfter, Owner: all0A, Token: all0A, Text: []byte("k")},
		{Op: OpHolders, WaitMS: MaxWaitMS, Owner: all0A, HoldersVersion: all0A, Token: all0A, Text: []byte("k")},
		{Op: OpShorten, LeaseMS: MinLeaseMS, Owner: all0A, Token: all0A, LeaseVersion: all0A, Text: []byte("k")},
		{Op: OpRun, LeaseMS: MinLeaseMS, CallMS: 0x0a0a0a0a, Owner: all0A, Text: []byte("k"), Value: []byte{}},
		{Op: OpSuccess, Owner: all0A, Token: all0A, PeriodMS: MaxLeaseMS, CallMS: 0x0a0a0a0a, AgeMS: 0x0a0a0a0a, Text: []byte("k")},
		{Op: OpNotStarted, Owner: all0A, Text: []byte("k")},
		{Op: OpFind, Owner: all0A, Holder: all0A, Text: []byte("k")},
	}
}

// afterHello2 returns a reader of src that has already read a version 2 hello.
func afterHello2(src io.Reader) *RequestReader {
	r := NewRequestReader2(io.MultiReader(strings.NewReader("H\x0212345678\n"), src))
	if err := r.Read(&Request{}); err != nil {
		panic(err)
	}
	return r
}

// sampleReplies is the same for the other direction.
func sampleReplies() []Reply {
	long := []byte(strings.Repeat("t", MaxTextLen))
	return []Reply{
		{Op: OpHelloOK, Version: 1, Owner: all0A},
		{Op: OpAcquired, Owner: all0A, Token: all0A, WaitedMS: 0x0a0a0a0a},
		{Op: OpTimeout, Owner: all0A},
		{Op: OpBusy, Owner: all0A},
		{Op: OpReleased, Owner: all0A},
		{Op: OpKept, Owner: all0A},
		{Op: OpNotHeld, Owner: all0A},
		{Op: OpState, Owner: all0A, Token: all0A, Holder: all0A, RemainingMS: 0x0a0a0a0a, Waiters: 0x0a0a0a0a},
		{Op: OpPong, Owner: all0A},
		{Op: OpKnown, Owner: all0A},
		{Op: OpMoved, Owner: all0A, Text: []byte("n1:7420")},
		{Op: OpMoved, Owner: 1, Text: []byte{}},
		{Op: OpRefused, Code: CodeForbidden, Owner: all0A, Text: long},
		{Op: OpWelcome, Owner: all0A, ClusterID: [16]byte{0: 0x0a, 15: 0x0a}, Version: 0x0a, Text: long[:MaxClusterNameLen]},
		{Op: OpDone, Owner: all0A, RemainingMS: 0x0a0a0a0a, CallMS: 0x0a0a0a0a, AgeMS: 0x0a0a0a0a, Text: long[:MaxLabelLen]},
		{Op: OpGranted, Owner: all0A, Token: all0A, WaitedMS: 0x0a0a0a0a, Slot: 0x0a0a0a0a},
		{Op: OpPage, Owner: all0A, HoldersVersion: all0A, Holders: 0x0a0a0a0a, Waiters: 0x0a0a0a0a, Token: all0A, Text: []byte("[]")},
	}
}

func encodeRequests(t testing.TB, rs []Request) []byte {
	t.Helper()
	var b []byte
	for i := range rs {
		var err error
		if b, err = AppendRequest(b, &rs[i]); err != nil {
			t.Fatalf("%+v: %v", rs[i], err)
		}
	}
	return b
}

func encodeReplies(t testing.TB, rs []Reply) []byte {
	t.Helper()
	var b []byte
	for i := range rs {
		var err error
		if b, err = AppendReply(b, &rs[i]); err != nil {
			t.Fatalf("%+v: %v", rs[i], err)
		}
	}
	return b
}

func expectRequests(t *testing.T, src io.Reader, want []Request) {
	t.Helper()
	r := afterHello2(src)
	for i := range want {
		var got Request
		if err := r.Read(&got); err != nil || !reflect.DeepEqual(got, want[i]) {
			t.Fatalf("request %d: got %+v, %v\nwant %+v", i, got, err, want[i])
		}
	}
	if err := r.Read(&Request{}); err != io.EOF {
		t.Fatalf("at the end: %v", err)
	}
}

func expectReplies(t *testing.T, src io.Reader, want []Reply) {
	t.Helper()
	r := NewReplyReader2(src)
	for i := range want {
		var got Reply
		if err := r.Read(&got); err != nil || !reflect.DeepEqual(got, want[i]) {
			t.Fatalf("reply %d: got %+v, %v\nwant %+v", i, got, err, want[i])
		}
	}
	if err := r.Read(&Reply{}); err != io.EOF {
		t.Fatalf("at the end: %v", err)
	}
}

// TestAnyReads decodes the same stream with different read sizes.
func TestAnyReads(t *testing.T) {
	ways := map[string]func(io.Reader) io.Reader{
		"at once":        func(r io.Reader) io.Reader { return r },
		"byte by byte":   iotest.OneByteReader,
		"halves":         iotest.HalfReader,
		"data with EOF":  iotest.DataErrReader,
		"bytes with EOF": func(r io.Reader) io.Reader { return iotest.DataErrReader(iotest.OneByteReader(r)) },
	}
	// Repeat the stream so that some frames straddle the end of the buffer.
	var reqs []Request
	var reps []Reply
	for range 5 {
		reqs = append(reqs, sampleRequests()...)
		reps = append(reps, sampleReplies()...)
	}
	for name, way := range ways {
		t.Run(name, func(t *testing.T) {
			expectRequests(t, way(bytes.NewReader(encodeRequests(t, reqs))), reqs)
			expectReplies(t, way(bytes.NewReader(encodeReplies(t, reps))), reps)
		})
	}
}

// TestSplitEverywhere splits a stream of all frames into two reads at every offset.
func TestSplitEverywhere(t *testing.T) {
	reqs, reps := sampleRequests(), sampleReplies()
	b := encodeRequests(t, reqs)
	for i := range b {
		expectRequests(t, io.MultiReader(bytes.NewReader(b[:i]), bytes.NewReader(b[i:])), reqs)
	}
	b = encodeReplies(t, reps)
	for i := range b {
		expectReplies(t, io.MultiReader(bytes.NewReader(b[:i]), bytes.NewReader(b[i:])), reps)
	}
}

// TestTruncatedEverywhere truncates each frame at every offset.
func TestTruncatedEverywhere(t *testing.T) {
	for _, req := range sampleRequests() {
		b := encodeRequests(t, []Request{req})
		for i := 1; i < len(b); i++ {
			r := afterHello2(iotest.DataErrReader(bytes.NewReader(b[:i])))
			for range 2 {
				if err := r.Read(&req); err != io.ErrUnexpectedEOF {
					t.Fatalf("%x: %v", b[:i], err)
				}
			}
		}
	}
	for _, rep := range sampleReplies() {
		b := encodeReplies(t, []Reply{rep})
		for i := 1; i < len(b); i++ {
			if err := NewReplyReader2(bytes.NewReader(b[:i])).Read(&rep); err != io.ErrUnexpectedEOF {
				t.Fatalf("%x: %v", b[:i], err)
			}
		}
	}
}

// The input ends right after the first byte over the limit. The reader must reject it without reading
// further.
func TestTextLimitDetectedImmediately(t *testing.T) {
	mustNotRead := iotest.ErrReader(errors.New("read past the deciding byte"))
	for _, tc := range []struct {
		head string
		max  int
	}{
		{"A\x00\x01\x00\x00\x00\x00\x00\x00\x00\x0a", MaxKeyLen},
		{"R\x00\x00\x00\x00\x00\x00\x00\x0a\x00\x00\x00\x00\x00\x00\x00\x01", MaxKeyLen},
		{"K\x01\x00\x00\x00\x00\x00\x00\x00\x0a\x00\x00\x00\x00\x00\x00\x00\x01", MaxKeyLen},
		{"Q\x00\x00\x00\x00\x00\x00\x00\x0a", MaxKeyLen},
		{"H\x01\x00\x00\x00\x00\x00\x00\x00\x0a", MaxLabelLen},
		{"U\x00\x00\x00\x00\x00\x00\x00\x0a", MaxSecretLen},
		{"L\x00\x00\x10\x00\x00\x00\x00\x00\x00\x00\x00\x0a12345678", MaxKeyLen},
		{"D\x00\x00\x10\x00\x00\x00\x00\x00\x00\x00\x00\x0a12345678", MaxKeyLen},
		{"W\x00\x00\x10\x00\x00\x00\x00\x00\x00\x00\x00\x0a1234567812345678", MaxKeyLen},
		{"F\x00\x00\x00\x00\x00\x00\x00\x0a12345678", MaxKeyLen},
	} {
		fits := tc.head + strings.Repeat("x", tc.max)
		var req Request
		r := afterHello2(io.MultiReader(strings.NewReader(fits+"\n"), mustNotRead))
		if err := r.Read(&req); err != nil || len(req.Text) != tc.max {
			t.Errorf("%q with %d bytes of text: %v", tc.head[0], tc.max, err)
		}
		r = afterHello2(iotest.OneByteReader(io.MultiReader(strings.NewReader(fits+"x"), mustNotRead)))
		for range 2 { // a fatal refusal is sticky
			var refusal *Refusal
			if err := r.Read(&req); !errors.As(err, &refusal) {
				t.Fatalf("%q: %v", tc.head[0], err)
			}
			if want := (Refusal{CodeKeyTooLong, 0x0a, refusal.Reason, true}); *refusal != want {
				t.Errorf("%q: %+v", tc.head[0], *refusal)
			}
		}
		if r.Buffered() || r.Partial() {
			t.Errorf("%q: input reported as buffered after a fatal refusal", tc.head[0])
		}
	}
	for _, head := range []string{"M\x00\x00\x00\x00\x00\x00\x00\x0a", "E\x01\x00\x00\x00\x00\x00\x00\x00\x0a"} {
		fits := head + strings.Repeat("x", MaxTextLen)
		var rep Reply
		r := NewReplyReader2(io.MultiReader(strings.NewReader(fits+"\n"), mustNotRead))
		if err := r.Read(&rep); err != nil || len(rep.Text) != MaxTextLen {
			t.Errorf("%q: %v", head[0], err)
		}
		r = NewReplyReader2(iotest.OneByteReader(io.MultiReader(strings.NewReader(fits+"x"), mustNotRead)))
		if err := r.Read(&rep); !errors.Is(err, ErrMalformedReply) {
			t.Errorf("%q: %v", head[0], err)
		}
	}
}

// TestBufferIsBounded sends endless text, filling every read.
func TestBufferIsBounded(t *testing.T) {
	n := 0
	src := readerFunc(func(p []byte) (int, error) {
		for i := range p {
			p[i] = 'Q'
		}
		n += len(p)
		return len(p), nil
	})
	if err := NewRequestReader(src).Read(&Request{}); err == nil || n > bufferLen {
		t.Errorf("%v after %d bytes", err, n)
	}
}

// TestDeadlineLosesNothing returns a timeout before every successful read.
func TestDeadlineLosesNothing(t *testing.T) {
	reqs := sampleRequests()
	b := bytes.NewReader(encodeRequests(t, reqs))
	timedOut := false
	r := afterHello2(readerFunc(func(p []byte) (int, error) {
		if timedOut = !timedOut; timedOut {
			return 0, os.ErrDeadlineExceeded
		}
		return b.Read(p[:1])
	}))
	for i := range reqs {
		var got Request
		err := r.Read(&got)
		for ; errors.Is(err, os.ErrDeadlineExceeded); err = r.Read(&got) {
		}
		if err != nil || !reflect.DeepEqual(got, reqs[i]) {
			t.Fatalf("request %d: %+v, %v", i, got, err)
		}
	}
}

func TestNoProgress(t *testing.T) {
	idle := readerFunc(func([]byte) (int, error) { return 0, nil })
	if err := NewRequestReader(idle).Read(&Request{}); err != io.ErrNoProgress {
		t.Error(err)
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// The buffer starts small because most sessions are quiet, and grows so that busy ones get large
// reads.
func TestBufferGrowsOnlyWhenItWasFull(t *testing.T) {
	ping, err := AppendRequest(nil, &Request{Op: OpPing, Owner: 1})
	if err != nil {
		t.Fatal(err)
	}
	var src bytes.Buffer
	r := NewRequestReader(&src)
	for _, c := range []struct{ atOnce, want int }{{1, initialBufferLen}, {100, bufferLen}} {
		for range 100 {
			src.Write(bytes.Repeat(ping, c.atOnce))
			for range c.atOnce {
				if err := r.Read(&Request{}); err != nil {
					t.Fatal(err)
				}
			}
		}
		if got := cap(r.frames.buf); got != c.want {
			t.Errorf("%d frames at once: a buffer of %d bytes, want %d", c.atOnce, got, c.want)
		}
	}
}

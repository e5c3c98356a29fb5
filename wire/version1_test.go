package wire

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
)

// These digests were recorded by running requestDigest and replyDigest against the codec of the release
// that had only version 1 (commit 374427d). They must never change.
const (
	releasedRequestDigest = "18233b4b9e9ccf3c8bef39bddd99e6aafb760fce12d918c866f3d59e62f57538"
	releasedReplyDigest   = "4dfabef534e19b12807d58714fa9576d2b4bd78313d6b0477a672fc72b8df226"
)

// streams calls f with a fixed series of inputs. Each has a few frames, valid or not, and every byte
// value occurs as an op.
func streams(ops string, f func(in []byte)) {
	rng := rand.NewPCG(1, 2) // the output of PCG is specified, unlike that of Rand's methods
	pick := func(n int) int { return int(rng.Uint64() % uint64(n)) }
	for i := range 20 * 256 {
		var in []byte
		for range pick(3) {
			in = append(in, ops[pick(len(ops))])
			for range []int{8, 9, 10, 16, 17, 20, 32}[pick(7)] {
				in = append(in, "\x00\x01\x01\x02\x0b\nk\xff"[pick(8)])
			}
			in = append(in, strings.Repeat("t", []int{0, 0, 0, 1, 255, 256, 512, 513}[pick(8)])+"\n"...)
		}
		in = append(in, byte(i), byte(pick(4)))
		f(append(in, strings.Repeat("t", pick(40))+"\n"...))
	}
}

// errorClass identifies an error without its wording, which is not part of the protocol.
func errorClass(err error) [4]bool {
	return [...]bool{err == nil, err == io.EOF, err == io.ErrUnexpectedEOF, errors.Is(err, ErrMalformedReply)}
}

// requestDigest hashes everything that a reader reports about the streams, after the given first frame.
func requestDigest(newReader func(io.Reader) *RequestReader, first string) string {
	h := sha256.New()
	streams("ARKCQPHU", func(in []byte) {
		r := newReader(bytes.NewReader(append([]byte(first), in...)))
		var q Request
		_ = r.Read(&q)
		for {
			err := r.Read(&q)
			fmt.Fprintln(h, q.Op, q.Wait, q.Lease, q.Version, q.Owner, q.Token, q.Text, errorClass(err))
			var refusal *Refusal
			if errors.As(err, &refusal) {
				fmt.Fprintln(h, uint8(refusal.Code), refusal.Owner, refusal.Fatal)
			}
			if err != nil && (refusal == nil || refusal.Fatal) {
				return
			}
		}
	})
	return fmt.Sprintf("%x", h.Sum(nil))
}

func replyDigest() string {
	h := sha256.New()
	streams("ATBRKNSPHUME", func(in []byte) {
		r := NewReplyReader(bytes.NewReader(in))
		for err := error(nil); err == nil; {
			var p Reply
			err = r.Read(&p)
			fmt.Fprintln(h, p.Op, uint8(p.Code), p.Version, p.Owner, p.Token, p.Holder, p.WaitedMS, p.RemainingMS, p.Waiters, p.Text, errorClass(err))
		}
	})
	return fmt.Sprintf("%x", h.Sum(nil))
}

func TestVersion1IsUnchanged(t *testing.T) {
	if got := replyDigest(); got != releasedReplyDigest {
		t.Errorf("replies: digest %s", got)
	}
	if got := requestDigest(NewRequestReader, "P12345678\n"); got != releasedRequestDigest {
		t.Errorf("requests: digest %s", got)
	}
	for name, first := range map[string]string{
		"no hello":                  "P12345678\n",
		"a version 1 hello":         "H\x0112345678web1\n",
		"a refused request":         "Q12345678\n",
		"a refused version 2 hello": "H\x0212345678\xff\n",
	} {
		if got := requestDigest(NewRequestReader2, first); got != releasedRequestDigest {
			t.Errorf("requests after %s: digest %s", name, got)
		}
	}
}

// A client recognises a server without version 2 by this refusal.
func TestVersion1ReaderRefusesHello2(t *testing.T) {
	var refusal *Refusal
	err := NewRequestReader(strings.NewReader("H\x02")).Read(&Request{})
	if !errors.As(err, &refusal) || *refusal != (Refusal{CodeBadVersion, 0, refusal.Reason, true}) {
		t.Error(err)
	}
}

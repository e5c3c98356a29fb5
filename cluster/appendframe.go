package cluster

//lint:file-ignore SA1019 raft still sets the field Leader, and the frames have all of them

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// The frames on a connection for log messages: a request, its answer, the next request.
//
//	request  length:4 | header leader:b term:8 previous-index:8 previous-term:8 committed:8 entry...
//	entry    index:8 term:8 type:1 seconds:8 nanoseconds:4 data:b extensions:b
//	answer   length:4 | error:b header term:8 last-index:8 success:1 no-backoff:1
//	header   version:1 id:b address:b
//
// Integers are big-endian, b is length:4 and that many bytes. The fields are those of raft's
// AppendEntriesRequest and AppendEntriesResponse, all of them. Other frames need another purpose.
const (
	frameHead = 4
	maxFrame  = 4 * maxMessage // bytes; checked before they are read
)

var errFrame = errors.New("not a log message, nor the answer to one")

// encodeAppend makes the frame of a request in the room of buf.
func encodeAppend(buf []byte, req *raft.AppendEntriesRequest) []byte {
	b := appendBytes(appendHeader(beginFrame(buf), &req.RPCHeader), req.Leader)
	b = appendNumbers(b, req.Term, req.PrevLogEntry, req.PrevLogTerm, req.LeaderCommitIndex)
	for _, l := range req.Entries {
		b = append(appendNumbers(b, l.Index, l.Term), byte(l.Type))
		b = appendNumbers(b, uint64(l.AppendedAt.Unix()))
		b = binary.BigEndian.AppendUint32(b, uint32(l.AppendedAt.Nanosecond()))
		b = appendBytes(appendBytes(b, l.Data), l.Extensions)
	}
	return endFrame(b)
}

// decodeAppend reads the body of a request. What it returns refers to body.
func decodeAppend(body []byte) (*raft.AppendEntriesRequest, error) {
	r := reader{b: body}
	req := &raft.AppendEntriesRequest{
		RPCHeader: r.header(), Leader: r.bytes(),
		Term: r.uint64(), PrevLogEntry: r.uint64(), PrevLogTerm: r.uint64(), LeaderCommitIndex: r.uint64(),
	}
	for r.err == nil && len(r.b) > 0 {
		req.Entries = append(req.Entries, &raft.Log{
			Index: r.uint64(), Term: r.uint64(), Type: raft.LogType(r.byte()),
			AppendedAt: time.Unix(int64(r.uint64()), int64(r.uint32())).UTC(),
			Data:       r.bytes(), Extensions: r.bytes(),
		})
	}
	if r.end() != nil {
		return nil, errFrame
	}
	return req, nil
}

// encodeAnswer makes the frame of what raft has answered to a request, in the room of buf.
func encodeAnswer(buf []byte, answer raft.RPCResponse) []byte {
	var failure []byte
	resp, ok := answer.Response.(*raft.AppendEntriesResponse)
	if !ok { // raft has not looked at it
		resp = &raft.AppendEntriesResponse{}
	}
	if answer.Error != nil || !ok {
		failure = fmt.Append(nil, "the peer could not take a log message: ", answer.Error)
	}
	b := appendHeader(appendBytes(beginFrame(buf), failure), &resp.RPCHeader)
	b = appendNumbers(b, resp.Term, resp.LastLog)
	return endFrame(append(b, bit(resp.Success), bit(resp.NoRetryBackoff)))
}

// decodeAnswer reads the body of an answer into resp, which then refers to body. With an error it leaves resp alone.
func decodeAnswer(body []byte, resp *raft.AppendEntriesResponse) error {
	r := reader{b: body}
	failure := r.bytes()
	got := raft.AppendEntriesResponse{RPCHeader: r.header(), Term: r.uint64(), LastLog: r.uint64(), Success: r.byte() == 1, NoRetryBackoff: r.byte() == 1}
	switch {
	case r.end() != nil:
		return errFrame
	case failure != nil:
		return errors.New(string(failure))
	}
	*resp = got
	return nil
}

// readLogFrame returns the body of the next frame, in memory of its own.
func readLogFrame(r io.Reader) ([]byte, error) {
	var head [frameHead]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n > maxFrame-frameHead {
		return nil, errFrame
	}
	body := make([]byte, n)
	_, err := io.ReadFull(r, body)
	return body, err
}

func beginFrame(buf []byte) []byte { return append(buf[:0], make([]byte, frameHead)...) }

func endFrame(b []byte) []byte {
	binary.BigEndian.PutUint32(b, uint32(len(b)-frameHead))
	return b
}

func appendHeader(b []byte, h *raft.RPCHeader) []byte {
	return appendBytes(appendBytes(append(b, byte(h.ProtocolVersion)), h.ID), h.Addr)
}

func appendBytes(b, v []byte) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(v))), v...)
}

func appendNumbers(b []byte, all ...uint64) []byte {
	for _, v := range all {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	return b
}

func bit(set bool) byte {
	if set {
		return 1
	}
	return 0
}

func (r *reader) uint32() uint32 { return binary.BigEndian.Uint32(r.take(4)) }

func (r *reader) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersion(r.byte()), ID: r.bytes(), Addr: r.bytes()}
}

// bytes returns a part of the body that cannot grow into the next, or nil for none.
func (r *reader) bytes() []byte {
	n := r.uint32()
	if uint64(n) > uint64(len(r.b)) {
		r.err = errShort
	}
	if n == 0 || r.err != nil {
		return nil
	}
	return r.take(int(n))[:n:n]
}

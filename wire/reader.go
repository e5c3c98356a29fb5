package wire

import (
	"bytes"
	"encoding/binary"
	"io"
)

// A reader's buffer starts at initialBufferLen bytes, because most of a server's thousands of sessions
// send one short frame at a time. It grows to bufferLen the first time it fills up, which holds the
// longest request twice. Only a page of holders makes it grow again, to MaxReplyLen2. No size depends on
// a length field that a peer could inflate.
const (
	bufferLen        = 4096
	initialBufferLen = 256
)

// Compile-time check that the buffer holds a complete frame. A reader would otherwise block forever.
const _ = uint(bufferLen - 2*max(MaxRequestLen2, MaxReplyLen))

// maxEmptyReads is how many consecutive (0, nil) results are tolerated from an io.Reader.
const maxEmptyReads = 100

// layout describes the frame of one op.
type layout struct {
	known      bool
	text       bool  // text follows the header
	maxVersion uint8 // if not 0, the byte after the op is a version from 1 to this, which determines the rest
	header     int   // bytes between the op and the text or 0A
	owner      int   // offset of the owner in the frame
	maxText    int   // longest text in bytes
}

// splitResult classifies the bytes at the start of the buffer.
type splitResult uint8

const (
	needMore   splitResult = iota // an incomplete frame
	complete                      // a complete frame; its content is not validated yet
	unknownOp                     // not a valid op in this direction
	badVersion                    // unsupported version, so the rest cannot be parsed
	noNewline                     // a fixed-length frame that does not end in 0A
	tooLong                       // the text exceeds its limit before any 0A
)

// split finds the end of the first frame in b. If the result is complete, n is the frame's length.
func split(b []byte, layouts *[256]layout) (result splitResult, n int) {
	if len(b) == 0 {
		return needMore, 0
	}

	l := &layouts[b[0]]
	if !l.known {
		return unknownOp, 0
	}
	// Check the version as soon as it arrives, because the header of an unknown version may be shorter.
	if l.maxVersion != 0 && len(b) > 1 && (b[1] == 0 || b[1] > l.maxVersion) {
		return badVersion, 0
	}

	// The header is binary and may contain 0A, so skip it by length before searching for the newline.
	if len(b) <= 1+l.header {
		return needMore, 0
	}
	rest := b[1+l.header:]
	if !l.text {
		if rest[0] != newline {
			return noNewline, 0
		}
		return complete, 1 + l.header + 1
	}

	// Search no further than the longest text, so that the result does not depend on how much is buffered.
	if i := bytes.IndexByte(rest[:min(len(rest), l.maxText+1)], newline); i >= 0 {
		return complete, 1 + l.header + i + 1
	}
	if len(rest) > l.maxText {
		return tooLong, 0
	}
	return needMore, 0
}

// frameScanner splits a byte stream into frames using one bounded buffer.
type frameScanner struct {
	src        io.Reader
	layouts    *[256]layout
	buf        []byte
	start, end int   // buf[start:end] has been read but not consumed
	srcErr     error // error that src returned along with data; reported after the data
}

func newFrameScanner(src io.Reader, layouts *[256]layout) frameScanner {
	return frameScanner{src: src, layouts: layouts, buf: make([]byte, initialBufferLen)}
}

// next returns the next frame, a framing violation with the offending bytes, or an error from the
// source. After a framing violation the frame boundaries are lost, and next must not be called again.
// An error from the source, such as a deadline, loses no bytes: a later call resumes where this one
// stopped.
func (f *frameScanner) next() ([]byte, splitResult, error) {
	for {
		switch result, n := split(f.buf[f.start:f.end], f.layouts); result {
		case needMore:
			if err := f.fill(); err != nil {
				return nil, needMore, err
			}
		case complete:
			// Limit the capacity, so that an append to the frame cannot overwrite the next one.
			frame := f.buf[f.start : f.start+n : f.start+n]
			f.start += n
			return frame, complete, nil
		default:
			return f.buf[f.start:f.end], result, nil
		}
	}
}

// fill reads once from the source. It returns nil only if it read something.
func (f *frameScanner) fill() error {
	if f.end == len(f.buf) && len(f.buf) < bufferLen {
		f.buf = append(make([]byte, 0, bufferLen), f.buf...)[:bufferLen]
	} else if f.end-f.start == len(f.buf) { // one incomplete frame fills the buffer
		f.buf = append(make([]byte, 0, MaxReplyLen2), f.buf...)[:MaxReplyLen2]
	}

	if f.start > 0 {
		// Less than one frame remains, so this copy is small.
		f.end = copy(f.buf, f.buf[f.start:f.end])
		f.start = 0
	}

	for range maxEmptyReads {
		// An error that came with the previous data takes the place of a read.
		err := f.srcErr
		f.srcErr = nil
		if err == nil {
			var n int
			n, err = f.src.Read(f.buf[f.end:])
			if n > 0 {
				f.end += n
				f.srcErr = err
				return nil
			}
		}

		if err == io.EOF && f.end > f.start {
			return io.ErrUnexpectedEOF
		}
		if err != nil {
			return err
		}
	}
	return io.ErrNoProgress
}

// buffered reports whether next will return without reading from the source.
func (f *frameScanner) buffered() bool {
	result, _ := split(f.buf[f.start:f.end], f.layouts)
	return result != needMore
}

// RequestReader decodes requests from a byte stream on the server side. It allocates only its buffer,
// which is at most 4 KiB, and any *Refusal it returns. It is not safe for concurrent use.
type RequestReader struct {
	frames frameScanner
	fatal  *Refusal // sticky: no further frame is decoded
}

// NewRequestReader returns a reader of the version 1 requests in r.
func NewRequestReader(r io.Reader) *RequestReader {
	return &RequestReader{frames: newFrameScanner(r, &requestLayouts)}
}

// NewRequestReader2 returns a reader that lets the client choose the version. If the first frame in r is
// a valid version 2 hello, it accepts the requests of version 2 from then on. Otherwise it behaves like
// the result of NewRequestReader.
func NewRequestReader2(r io.Reader) *RequestReader {
	return &RequestReader{frames: newFrameScanner(r, &firstRequestLayouts)}
}

// Read decodes the next request into req; req.Text is valid until the next
// Read. It returns
//
//   - io.EOF if the stream ends between two frames,
//   - io.ErrUnexpectedEOF if the stream ends inside a frame, no part of which
//     may be executed,
//   - a *Refusal for invalid input, with req zeroed. If it is not Fatal, the next
//     Read continues with the following frame; if it is, every later Read returns
//     it again,
//   - any other error from the source, unwrapped. No bytes are lost, so Read may
//     be called again after a deadline.
func (r *RequestReader) Read(req *Request) error {
	if r.fatal != nil {
		*req = Request{}
		return r.fatal
	}

	b, result, err := r.frames.next()
	if err != nil {
		*req = Request{}
		return err
	}
	if result != complete {
		*req = Request{}
		r.fatal = framingRefusal(result, b, r.frames.layouts)
		return r.fatal
	}

	if err = req.decode(b); err != nil {
		*req = Request{}
		// An extended acquire can be framed correctly and still have a key that is too long.
		if refusal, ok := err.(*Refusal); ok && refusal.Fatal {
			r.fatal = refusal
		}
	}

	// The first frame fixes the session's version. A refused hello has zeroed req, and so selects version 1.
	if r.frames.layouts == &firstRequestLayouts {
		r.frames.layouts = &requestLayouts
		if req.Version == Version2 {
			r.frames.layouts = &requestLayouts2
		}
	}
	return err
}

// framingRefusal converts a framing violation into a fatal refusal. It echoes the owner only if the
// frame's header was valid.
func framingRefusal(result splitResult, b []byte, layouts *[256]layout) *Refusal {
	switch result {
	case unknownOp:
		return refuse(CodeUnknownOp, 0, reasonUnknownOp)
	case badVersion:
		if layouts[OpHello].maxVersion == Version2 {
			return refuse(CodeBadVersion, 0, reasonVersion2)
		}
		return refuse(CodeBadVersion, 0, reasonVersion)
	case noNewline:
		return refuse(CodeBadFrame, 0, reasonNoNewline)
	}

	// Only tooLong remains, which split reports after a complete header.
	owner := binary.BigEndian.Uint64(b[layouts[b[0]].owner:])
	switch Op(b[0]) {
	case OpHello:
		return refuse(CodeKeyTooLong, owner, reasonLabelTooLong)
	case OpSecret:
		return refuse(CodeKeyTooLong, owner, reasonSecretTooLong)
	case OpAcquireExt, OpRun:
		return refuse(CodeKeyTooLong, owner, reasonAcquireTooLong)
	}
	return refuse(CodeKeyTooLong, owner, reasonKeyTooLong)
}

// Buffered reports whether the next Read will return without reading from the source, because a
// complete frame or invalid input is already buffered. It is false after a fatal refusal.
func (r *RequestReader) Buffered() bool { return r.fatal == nil && r.frames.buffered() }

// Partial reports whether an incomplete frame is buffered. A caller can use it to set a deadline for a
// peer that sends a frame too slowly.
func (r *RequestReader) Partial() bool {
	return r.fatal == nil && r.frames.end > r.frames.start && !r.frames.buffered()
}

// ReplyReader decodes replies from a byte stream on the client side. It allocates only its buffer,
// which is at most 4 KiB unless a page of holders needs more. It is not safe for concurrent use.
type ReplyReader struct {
	frames frameScanner
	fatal  error // sticky: no further frame is decoded
}

// NewReplyReader returns a reader of the version 1 replies in r.
func NewReplyReader(r io.Reader) *ReplyReader {
	return &ReplyReader{frames: newFrameScanner(r, &replyLayouts)}
}

// NewReplyReader2 returns a reader of the replies on a session that began with a version 2 hello.
func NewReplyReader2(r io.Reader) *ReplyReader {
	return &ReplyReader{frames: newFrameScanner(r, &replyLayouts2)}
}

// Read decodes the next reply into rep; rep.Text is valid until the next Read. Errors are as for
// RequestReader.Read, except that invalid input yields an error matching ErrMalformedReply. The rest
// of such a stream cannot be trusted: every later Read returns the same error, and the caller must
// close the session.
func (r *ReplyReader) Read(rep *Reply) error {
	if r.fatal != nil {
		*rep = Reply{}
		return r.fatal
	}

	b, result, err := r.frames.next()
	if err != nil {
		*rep = Reply{}
		return err
	}

	switch result {
	case complete:
		rep.decode(b)
		r.fatal = rep.validate()
		if r.fatal == nil {
			return nil
		}
	case noNewline:
		r.fatal = errReplyNewline
	case tooLong:
		r.fatal = errReplyTextLong
	default: // replies have no versioned layout, so this is unknownOp
		r.fatal = errReplyOp
	}

	*rep = Reply{}
	return r.fatal
}

// Buffered reports whether the next Read will return without reading from the source, because a
// complete reply or invalid input is already buffered. It is false after an ErrMalformedReply.
func (r *ReplyReader) Buffered() bool { return r.fatal == nil && r.frames.buffered() }

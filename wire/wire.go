package wire

import (
	"bytes"
	"cmp"
	"errors"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Limits of protocol version 1. Lengths are in bytes and do not count the
// final 0A.
const (
	Version      = 1   // see also Version2
	MaxKeyLen    = 512 // longest key; the shortest is 1
	MaxLabelLen  = 255 // longest label of a hello; it may be empty
	MaxSecretLen = 255 // longest secret; the shortest is 1
	MaxAddrLen   = 512 // longest address of a moved reply; it may be empty
	MaxTextLen   = 512 // longest text of a refused reply; it may be empty
)

// MaxRequestLen and MaxReplyLen are the maximum frame sizes in bytes, including the final 0A.
const (
	MaxRequestLen = 1 + 1 + 8 + 8 + MaxKeyLen + 1 // a keep with the longest key
	MaxReplyLen   = 1 + 1 + 8 + MaxTextLen + 1    // a refused with the longest text
)

// newline ends every frame.
const newline = byte('\n')

// Op is the first byte of a frame. The same letter means different things in a
// request and in a reply.
type Op byte

// Request ops, client to server.
const (
	OpAcquire Op = 'A'
	OpRelease Op = 'R'
	OpKeep    Op = 'K'
	OpCancel  Op = 'C'
	OpQuery   Op = 'Q'
	OpPing    Op = 'P'
	OpHello   Op = 'H'
	OpSecret  Op = 'U'
)

// Reply ops, server to client.
const (
	OpAcquired Op = 'A'
	OpTimeout  Op = 'T'
	OpBusy     Op = 'B'
	OpReleased Op = 'R'
	OpKept     Op = 'K'
	OpNotHeld  Op = 'N'
	OpState    Op = 'S'
	OpPong     Op = 'P'
	OpHelloOK  Op = 'H'
	OpKnown    Op = 'U'
	OpMoved    Op = 'M'
	OpRefused  Op = 'E'
)

// Code says why a request was refused. A client treats an unknown code as a generic refusal, because an
// E reply means "not executed" regardless of its code.
type Code uint8

// The refusal codes of version 1. PROTOCOL.md says when each is sent.
const (
	CodeBadKey     Code = 1  // empty key or invalid UTF-8
	CodeBadLease   Code = 2  // a lease out of range
	CodeBadText    Code = 3  // a label or secret that is not valid UTF-8, or an empty secret
	CodeKeyTooLong Code = 4  // key, label or secret over its limit before any 0A
	CodeUnknownOp  Code = 5  // not a request op
	CodeBadVersion Code = 6  // a hello with an unsupported version
	CodeBadFrame   Code = 7  // no 0A where a fixed-length frame must end
	CodeLateHello  Code = 8  // a hello that is not the session's first frame, or a secret after other requests
	CodeForbidden  Code = 9  // well formed, but not permitted for this session
	CodeBadSecret  Code = 10 // unknown secret, or one sent over an insecure connection
)

// codeNames is indexed by Code. A code without a name is undefined.
var codeNames = [...]string{
	CodeBadKey:     "bad key",
	CodeBadLease:   "bad lease",
	CodeBadText:    "bad text",
	CodeKeyTooLong: "key too long",
	CodeUnknownOp:  "unknown op",
	CodeBadVersion: "bad version",
	CodeBadFrame:   "bad frame",
	CodeLateHello:  "late hello",
	CodeForbidden:  "forbidden",
	CodeBadSecret:  "bad secret",

	CodeBadWait:      "bad wait",
	CodeBadLimit:     "bad limit",
	CodeBadValue:     "bad value",
	CodeBadDelay:     "bad delay",
	CodeUnsupported:  "unsupported",
	CodeSessionLimit: "session limit",
	CodeUnknownRun:   "unknown run",
}

// Known reports whether c is defined in any version of the protocol.
func (c Code) Known() bool { return int(c) < len(codeNames) && codeNames[c] != "" }

// Fatal reports whether the server closes the session after a refusal with this code. It does so when
// it cannot find the next frame, when the client has violated the handshake order, at a session limit, and after a bad
// secret, so that each guess costs a new connection.
func (c Code) Fatal() bool {
	return (c >= CodeKeyTooLong && c <= CodeLateHello) || c == CodeBadSecret || c == CodeSessionLimit
}

// String returns the name PROTOCOL.md gives the code.
func (c Code) String() string {
	if c.Known() {
		return codeNames[c]
	}
	return "code " + strconv.Itoa(int(c))
}

// Refusal is the error for a request that is answered with E: it was not executed and never will be.
// On the wire it is an OpRefused reply with the same Code and Owner, and Reason as its text.
type Refusal struct {
	Code   Code
	Owner  uint64 // owner of the refused request; 0 if the frame could not be parsed
	Reason string // short human-readable explanation, at most MaxTextLen bytes
	Fatal  bool   // the session must be closed after the reply
}

// Error returns the reason followed by the name of the code: "the key is empty (bad key)".
func (r *Refusal) Error() string {
	return cmp.Or(r.Reason, "request refused") + " (" + r.Code.String() + ")"
}

// refuse returns a Refusal with Fatal set according to the code.
func refuse(code Code, owner uint64, reason string) *Refusal {
	return &Refusal{Code: code, Owner: owner, Reason: reason, Fatal: code.Fatal()}
}

// ErrMalformedReply matches (errors.Is) every error from AppendReply, and the errors that
// ReplyReader.Read returns for input that is not a valid reply.
var ErrMalformedReply = errors.New("malformed reply")

// ValidKey returns nil if key is valid. Otherwise it returns the *Refusal, with owner 0, that a server
// would send.
func ValidKey(key string) error {
	return refusalOrNil(classifyKey(len(key), strings.IndexByte(key, newline) >= 0, utf8.ValidString(key)))
}

// refusalOrNil turns the result of a check into an error, with owner 0.
func refusalOrNil(code Code, reason string) error {
	if code != 0 {
		return refuse(code, 0, reason)
	}
	return nil
}

// Reasons are constants so that a peer's bytes can never reach a terminal or a log through them.
const (
	reasonKeyEmpty      = "the key is empty"
	reasonKeyTooLong    = "the key is longer than 512 bytes"
	reasonKeyUTF8       = "the key is not valid UTF-8"
	reasonKeyNewline    = "the key contains a newline (0x0A)"
	reasonLease         = "the lease must be 1 to 255 seconds"
	reasonLabelTooLong  = "the label is longer than 255 bytes"
	reasonLabelUTF8     = "the label is not valid UTF-8"
	reasonLabelNewline  = "the label contains a newline (0x0A)"
	reasonSecretTooLong = "the secret is longer than 255 bytes"
	reasonSecret        = "the secret must be 1 to 255 bytes of UTF-8 without a newline (0x0A)"
	reasonUnknownOp     = "unknown request op"
	reasonVersion       = "only protocol version 1 is supported"
	reasonNoNewline     = "the frame does not end with a newline (0x0A)"
)

// checkKey returns code 0 for a valid key.
func checkKey(key []byte) (Code, string) {
	return classifyKey(len(key), bytes.IndexByte(key, newline) >= 0, utf8.Valid(key))
}

// classifyKey returns code 0 for a valid key. It takes the key's properties rather than the key, so
// that string and []byte callers can share it without a conversion.
func classifyKey(length int, hasNewline, isUTF8 bool) (Code, string) {
	switch {
	case length == 0:
		return CodeBadKey, reasonKeyEmpty
	case length > MaxKeyLen:
		return CodeKeyTooLong, reasonKeyTooLong
	case hasNewline:
		return CodeBadKey, reasonKeyNewline
	case !isUTF8:
		return CodeBadKey, reasonKeyUTF8
	}
	return 0, ""
}

// checkLabel returns code 0 for a valid hello label.
func checkLabel(label []byte) (Code, string) {
	switch {
	case len(label) > MaxLabelLen:
		return CodeKeyTooLong, reasonLabelTooLong
	case bytes.IndexByte(label, newline) >= 0:
		return CodeBadText, reasonLabelNewline
	case !utf8.Valid(label):
		return CodeBadText, reasonLabelUTF8
	}
	return 0, ""
}

// checkSecret returns code 0 for a valid secret.
func checkSecret(secret []byte) (Code, string) {
	switch {
	case len(secret) > MaxSecretLen:
		return CodeKeyTooLong, reasonSecretTooLong
	case len(secret) == 0, bytes.IndexByte(secret, newline) >= 0, !utf8.Valid(secret):
		return CodeBadText, reasonSecret
	}
	return 0, ""
}

package fsm

import (
	"strconv"
	"strings"
)

// The table executes an operator's break like a release. An audit note directly before a run of breaks tells
// readers of the log that they are breaks, and who made them. Likewise, a note directly before a client's release
// has the result of the job that ran under the grant.
//
// A note is encoded as an expiry whose key begins with auditNotePrefix. For breaks, the author follows, and the token is
// their number. For a result, its decimal digits follow, and the token is 0. No grant has such a key, so a note has no
// effect on the table in any version, and needs no kind of its own.

// auditNotePrefix starts the key of an audit note. A newline ends a frame of the client protocol, so no client can
// put one in a key.
const auditNotePrefix = "\n"

func (op *Op) isAuditNote() bool {
	return op.Kind == KindExpire && strings.HasPrefix(op.Key, auditNotePrefix)
}

// BreakNote returns an audit note which says that the next n operations of its entry are breaks by author. A long
// author is truncated.
func BreakNote(author string, n int) Op {
	key := auditNotePrefix + author
	key = strings.ToValidUTF8(key[:min(len(key), MaxKeyLen)], "") // truncation may split a character
	return Op{Kind: KindExpire, Key: key, Token: uint64(n)}
}

// Breaks returns the arguments of [BreakNote] if op is an audit note. Otherwise n is 0.
func (op *Op) Breaks() (author string, n int) {
	if !op.isAuditNote() {
		return "", 0
	}
	return op.Key[len(auditNotePrefix):], int(op.Token)
}

// ResultNote returns an audit note with a job's result, for the release that follows it. The table does not interpret
// the result.
func ResultNote(result uint32) Op {
	return Op{Kind: KindExpire, Key: auditNotePrefix + strconv.FormatUint(uint64(result), 10), Token: noToken}
}

// result returns the argument of [ResultNote] if op is such a note, and otherwise 0.
func (op *Op) result() uint32 {
	if !op.isAuditNote() || op.Token != noToken {
		return 0
	}
	result, err := strconv.ParseUint(op.Key[len(auditNotePrefix):], 10, 32)
	if err != nil {
		return 0
	}
	return uint32(result)
}

package fsm

import "strings"

// The table executes an operator's break like a release. An audit note directly before a run of breaks tells
// readers of the log that they are breaks, and who made them.
//
// A note is encoded as an expiry: its key is auditNotePrefix and the author, and its token is the number of breaks.
// No grant has such a key, so the note has no effect on the table in any version, and needs no kind of its own.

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

package fsm

import (
	"strconv"
	"strings"
)

// The table executes an operator's break like a release. An audit note directly before a run of breaks tells
// readers of the log that they are breaks, and who made them. Likewise, a note directly before a client's release
// has the result of the job that ran under the grant, and one directly before a grant says that it starts a scheduled run.
//
// A note is encoded as an expiry whose key begins with auditNotePrefix. For breaks, the author follows, and the token is
// their number. For a result, its decimal digits follow, and the token is 0. For a run, a word follows, and the token is 0
// too. No grant has such a key, so a note has no effect on the table in any version, and needs no kind of its own.

// auditNotePrefix starts the key of an audit note. A newline ends a frame of the client protocol, so no client can
// put one in a key.
const auditNotePrefix = "\n"

func (op *Op) isAuditNote() bool {
	return op.Kind == KindExpire && strings.HasPrefix(op.Key, auditNotePrefix)
}

// BreakNote returns an audit note which says that the next n operations of its entry are breaks by author. A long
// author is truncated.
func BreakNote(author string, n int) Op {
	return Op{Kind: KindExpire, Key: truncatedKey(auditNotePrefix + author), Token: uint64(n)}
}

func truncatedKey(key string) string {
	return strings.ToValidUTF8(key[:min(len(key), MaxKeyLen)], "") // truncation may split a character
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

// The keys of the notes about jobs. The caller's address, a space and its label follow notStartedNote.
const (
	runNote        = auditNotePrefix + "run"
	notStartedNote = auditNotePrefix + "not-started "
	forgetNote     = auditNotePrefix + "forget"
)

// RunNote returns an audit note which says that the grant behind it starts a scheduled run.
func RunNote() Op { return Op{Kind: KindExpire, Key: runNote, Token: noToken} }

// NotStartedNote returns an audit note which says that a caller could not start a scheduled run. A release without a token
// must follow, which names the key and the identity.
func NotStartedNote(addr, label string) Op {
	return Op{Kind: KindExpire, Key: truncatedKey(notStartedNote + addr + " " + label), Token: noToken}
}

// ForgetNote returns an audit note which says that an operator has retired a job. A release without a token must follow,
// which names the key.
func ForgetNote() Op { return Op{Kind: KindExpire, Key: forgetNote, Token: noToken} }

// JobEventKind is the kind of note behind a JobEvent.
type JobEventKind uint8

// The kinds.
const (
	RunStarted JobEventKind = iota
	RunNotStarted
	JobForgotten
)

// JobEvent is what a note says about a job.
type JobEvent struct {
	Kind                  JobEventKind
	Key                   string
	Token                 uint64 // RunStarted
	Identity, Label, Addr string // of the caller
}

// OnJob is like [Table.OnValue] for each JobEvent. Its strings are valid only during the call.
func (t *Table) OnJob(f func(JobEvent)) { t.onJob = f }

// observeJob reports an operation that has been executed, if the audit note before it is about a job.
func (t *Table) observeJob(note, op *Op, o Outcome) {
	if t.onJob == nil || note.Token != noToken { // the author of a break may be any word
		return
	}

	caller, notStarted := strings.CutPrefix(note.Key, notStartedNote)
	switch {
	case note.Key == runNote && o.Code == Granted:
		t.onJob(JobEvent{Kind: RunStarted, Key: op.Key, Token: o.Token, Identity: op.Identity, Label: op.Label, Addr: op.Addr})
	case notStarted:
		addr, label, _ := strings.Cut(caller, " ")
		t.onJob(JobEvent{Kind: RunNotStarted, Key: op.Key, Identity: op.Identity, Label: label, Addr: addr})
	case note.Key == forgetNote:
		t.onJob(JobEvent{Kind: JobForgotten, Key: op.Key})
	}
}

package fsm

import "errors"

// These errors are returned by cluster.Node.Propose, not by this package. They are defined here
// because the front end checks for them and does not import cluster.
//
// They describe the commit outcome of a proposal that is not known to have been applied. Callers must
// treat any error other than ErrNotExecuted as ErrUnknown.
var (
	// ErrNotExecuted means that the entry was not appended to the log and never will be.
	ErrNotExecuted = errors.New("not executed: the entry was not appended to the log")
	// ErrUnknown means that the entry may be applied at any later time, or never.
	ErrUnknown = errors.New("unknown outcome: the entry may or may not be applied")
)

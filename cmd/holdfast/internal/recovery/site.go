package recovery

import (
	"errors"
	"time"
)

// Operator is the person who runs a recovery.
type Operator interface {
	Say(format string, args ...any)
	// Confirm fails unless the operator agrees.
	Confirm(question string) error
}

// Storage is the nodes' data. Every method is idempotent.
type Storage interface {
	// Rescue saves a backup from each of these nodes that serves one, and returns all that it has ever saved.
	Rescue(ids []string) ([]Backup, error)
	// MarkReverted makes later looks report a directory as reverted.
	MarkReverted(id, dir string) error
	// Recover creates newDir, unless it exists. It passes the flags to "holdfast recover".
	Recover(id, oldDir, newDir string, flags ...string) error
	// Rebuild is Recover for an uncompressed backup.
	Rebuild(id string, archive []byte, newDir string, flags ...string) error
	// Pause does what "holdfast pause" does, through any of these members. 0 ends the pause.
	Pause(members []string, d time.Duration) error
}

// ErrNotRescued marks a failure of Rescue that the operator may accept.
var ErrNotRescued = errors.New("saved no backup")

// Site is where a cluster runs: on hosts, or in a StatefulSet. Every method is idempotent.
type Site interface {
	Operator
	Storage

	// Look examines all nodes.
	Look() ([]Node, error)
	// Check adds the site's own reasons to refuse. It must refuse if a node is neither examined nor absent.
	Check(Situation) error
	Advice(Situation) Advice

	// CheckRestart refuses if the founder could not start again after a stop.
	CheckRestart(Situation) error
	// StopAll stops the nodes, and keeps them from starting.
	StopAll(Situation) error
	// StartAll gives the stopped nodes a lineage and join-only, starts them, and reports the result.
	StartAll(Situation, Lineage) error
	// Resume completes a committed recovery.
	Resume(Situation) error
}

// Advice holds the parts of messages that depend on the site.
type Advice struct {
	Precautions []string // what the operator confirms before the stop
	Stopped     string   // what a failure after StopAll says first
	ByHand      string   // the title of the manual's steps without this command

	// These are set only if there are unexamined disks, and the site has ways to reach them.
	Unexamined []string // the lines below the list of nodes
	SeeReach   string   // where the manual describes those ways

	Stop        string                  // how to stop all nodes by hand
	Undo        string                  // how to drop an abandoned plan; a next step follows it, unless it is empty
	Start       func(Nodes) string      // how to start nodes with their old data
	StartStrays func(Nodes) string      // the same, if some have their votes in another directory
	AddVoter    string                  // where a voter is missing, and the remedy
	Reconfigure string                  // where to correct a node's settings
	Unmark      func(dir string) string // how to undo MarkReverted
}

package storage

// Op names a storage operation in error messages and for a [Hook].
type Op string

// The operations that raft causes.
const (
	OpAppend          Op = "append to the log"
	OpSync            Op = "fsync the log"
	OpDelete          Op = "delete from the log"
	OpReadEntry       Op = "read a log entry"
	OpFirstIndex      Op = "read the first log index"
	OpLastIndex       Op = "read the last log index"
	OpWriteVote       Op = "write raft's term or vote"
	OpReadVote        Op = "read raft's term or vote"
	OpCreateSnapshot  Op = "create a snapshot"
	OpWriteSnapshot   Op = "write a snapshot"
	OpFinishSnapshot  Op = "finish a snapshot"
	OpDiscardSnapshot Op = "discard a snapshot"
	OpOpenSnapshot    Op = "open a snapshot"
	OpListSnapshots   Op = "list the snapshots"
)

// OpProbe is the operation of [Store.ProbeFsync].
const OpProbe Op = "test the disk's speed"

// OpDateSnapshot is the operation of [Store.LastAppendOf]. Its failure does not stop the node.
const OpDateSnapshot Op = "read the last entry of a snapshot"

// The operations that the store starts by itself.
const (
	opOpenBolt       Op = "open raft.db"
	opOpenLog        Op = "open the log"
	opCheckWatermark Op = "check the watermark"
	opResync         Op = "rewrite unsynced data"
	opCopyBolt       Op = "copy the log"
	opReplaceBolt    Op = "replace the log file"
	opMeasureEntry   Op = "measure a log entry"
)

// IsRead reports whether the operation reads the log, the term and vote, or the list of snapshots.
func (op Op) IsRead() bool {
	switch op {
	case OpReadEntry, OpFirstIndex, OpLastIndex, OpReadVote, OpListSnapshots:
		return true
	}
	return false
}

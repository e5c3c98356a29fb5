package storage

import (
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
)

// Record is one decoded log entry, with the outcomes of its operations if they can be determined.
type Record struct {
	Index      uint64      `json:"index"`
	Term       uint64      `json:"term"`
	Type       string      `json:"type"` // entry, members, noop, barrier or unreadable
	Appended   time.Time   `json:"appended,omitzero"`
	Epoch      uint64      `json:"epoch,omitempty"`
	ClockMS    int64       `json:"clock_ms,omitempty"` // timestamp on the cluster clock
	Stale      bool        `json:"stale,omitempty"`    // from another epoch, and so not executed
	Operations []Operation `json:"operations,omitempty"`
	Members    []string    `json:"members,omitempty"`
	Problem    string      `json:"problem,omitempty"`
}

// Operation is one operation of an entry.
type Operation struct {
	Op       string `json:"op"`
	Key      string `json:"key,omitempty"`
	Token    uint64 `json:"token,omitempty,string"` // named in the request, or granted
	Owner    uint64 `json:"owner,omitempty,string"`
	LeaseS   int    `json:"lease_s,omitempty"` // rounded down
	LeaseMS  int64  `json:"lease_ms,omitempty"`
	DelayMS  int64  `json:"delay_ms,omitempty"` // of a delayed release, or the length of a pause
	Limit    int    `json:"limit,omitempty"`    // of a semaphore; 0 for an exclusive or shared lock
	Shared   bool   `json:"shared,omitempty"`
	Slot     int    `json:"slot,omitempty"` // granted or staged
	Value    string `json:"value,omitempty"`
	Released bool   `json:"released,omitempty"` // staged after a delayed release; the lease is the delay
	Label    string `json:"label,omitempty"`
	Addr     string `json:"addr,omitempty"`
	Identity string `json:"identity,omitempty"`
	Node     string `json:"node,omitempty"`      // the new leader of a takeover
	BrokenBy string `json:"broken_by,omitempty"` // the operator, for a break and for the note that announces it
	Outcome  string `json:"outcome,omitempty"`   // empty if the log does not reach back far enough
}

var kindNames = map[fsm.Kind]string{
	fsm.KindTakeover: "takeover", fsm.KindTick: "tick", fsm.KindGrant: "grant", fsm.KindRelease: "release",
	fsm.KindKeep: "keep", fsm.KindExpire: "expire", fsm.KindStage: "stage", fsm.KindBreak: "break", fsm.KindPause: "pause",
}

var outcomeNames = map[fsm.OutcomeCode]string{
	fsm.Granted: "granted", fsm.Held: "held by another", fsm.Released: "released", fsm.NotHeld: "not held", fsm.Kept: "kept",
	fsm.Expired: "expired", fsm.NotExpired: "not expired", fsm.Ticked: "", fsm.TookOver: "took over", fsm.Forbidden: "forbidden",
	fsm.Staged: "staged", fsm.Restored: "restored a backup", fsm.Delayed: "release delayed", fsm.Paused: "",
}

// Records calls yield for each log entry, in order, until it returns false. To determine outcomes, it
// replays the log on the oldest snapshot that the log continues from. An entry that cannot be read or
// decoded is yielded with Problem set, and the entries after it have no outcomes unless that snapshot covers it.
func (d *Stopped) Records(yield func(Record) bool) {
	logIsOpen := d.store.checksummed != nil && d.store.checksummed.log != nil
	if !logIsOpen || d.Last == 0 {
		return
	}

	// A log that begins with entry 1 is replayed on an empty table.
	table := seeded.NewTable()
	applied := uint64(0)
	for i := range d.Snapshots {
		s := &d.Snapshots[i]
		logContinuesIt := d.First > 1 && s.Index+1 >= d.First
		if s.table != nil && logContinuesIt {
			// Read a second copy, so that the replay does not modify s.table.
			if copied, err := readSnapshot(filepath.Join(d.Dir, SnapshotsDir, s.ID)); err == nil {
				table = copied.table
				applied = s.Index
			}
			break
		}
	}

	for i := d.First; i <= d.Last; i++ {
		l, err := d.entry(i)
		rec := Record{Index: i, Type: "unreadable"}
		if err == nil {
			err = rec.decode(&l)
		}

		switch {
		case err != nil:
			rec.Problem = err.Error()
		case i == applied+1: // false for entries that the snapshot covers, and for all after a gap
			applied = i
			if l.Type == raft.LogCommand {
				rec.setOutcomes(table.Apply(i, l.Data))
			}
		}
		if !yield(rec) {
			return
		}
	}
}

// decode fills in everything that the entry itself tells.
func (r *Record) decode(l *raft.Log) (err error) {
	r.Term = l.Term
	r.Appended = l.AppendedAt

	switch l.Type {
	case raft.LogNoop:
		r.Type = "noop"
	case raft.LogBarrier:
		r.Type = "barrier"
	case raft.LogConfiguration:
		defer func() {
			if p := recover(); p != nil { // raft's decoder panics
				err = fmt.Errorf("%v", p)
			}
		}()
		members := memberAddrs(raft.DecodeConfiguration(l.Data))
		r.Type = "members" // only after decoding, so that a panic leaves the record unreadable
		r.Members = members
	case raft.LogCommand:
		e, err := fsm.DecodeEntry(l.Data)
		if errors.Is(err, fsm.ErrVersion) {
			head := l.Data[:min(len(l.Data), 64)]
			return fmt.Errorf("%w: a newer holdfast can read it; raw data: %s", err, hex.EncodeToString(head))
		}
		if err != nil {
			return err
		}
		r.Type = "entry"
		r.Epoch = e.Epoch
		r.ClockMS = e.Stamp.Milliseconds()
		r.Operations = newOperations(e.Ops)
	default:
		return fmt.Errorf("unknown entry type %d", l.Type)
	}
	return nil
}

// newOperations describes the operations of an entry. An audit note names the author of the breaks that follow it.
func newOperations(ops []fsm.Op) (list []Operation) {
	var author string
	breaksLeft := 0
	for i := range ops {
		o := newOperation(&ops[i])
		if by, n := ops[i].Breaks(); n > 0 {
			author = by
			breaksLeft = n
			o = Operation{Op: noteName, BrokenBy: by}
		} else if breaksLeft > 0 {
			o.BrokenBy = author
			breaksLeft--
		}
		list = append(list, o)
	}
	return list
}

// noteName is the Op of an audit note, which the log stores as an expiry.
const noteName = "note"

func newOperation(op *fsm.Op) Operation {
	o := Operation{
		Op: kindNames[op.Kind], Key: op.Key, Token: op.Token, Owner: op.Owner,
		LeaseS: int(op.Lease / time.Second), LeaseMS: op.Lease.Milliseconds(), DelayMS: op.Delay.Milliseconds(),
		Shared: op.Limit == fsm.Unlimited, Slot: int(op.Slot), Value: op.Value, Released: op.Released,
		Label: op.Label, Addr: op.Addr, Identity: op.Identity,
	}
	if op.Limit > 1 && !o.Shared {
		o.Limit = int(op.Limit)
	}
	if op.Takeover != nil {
		o.Node = op.Takeover.NodeID
		o.Token = op.Takeover.TokenFloor
	}
	return o
}

// setOutcomes adds the result of applying the entry.
func (r *Record) setOutcomes(res fsm.Result) {
	r.Stale = res.Stale
	for i, o := range res.Outcomes {
		if r.Operations[i].Op != noteName {
			r.Operations[i].Outcome = outcomeNames[o.Code]
		}
		if o.Code == fsm.Granted {
			r.Operations[i].Token = o.Token
			r.Operations[i].Slot = int(o.Slot)
		}
	}
}

package storage

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/origin"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
	"github.com/holdfast-lock/holdfast/internal/tokenfloor"
)

// Recovered is the result of Recover.
type Recovered struct {
	NodeID, ClusterName string
	Index               uint64        // of the last log entry that was recovered
	Locks               int           // each holder of a key counts
	LongestLease        time.Duration // longest lease or delayed release in the recovered log; 255 s at least
	PauseLeft           time.Duration // of a pause in the recovered log

	ClusterID string    // of the old directory; empty if that is itself recovered and has never served
	Term      uint64    // of the last log entry
	LastWrite time.Time // when that entry was appended, by its leader's clock; without one, when the snapshot was taken
}

// Recover writes newDir as a single-node cluster with the state in oldDir. It is documented at
// cluster.Recover.
func Recover(oldDir, newDir, peerAddr string, pause func(Recovered) time.Duration) (rec Recovered, err error) {
	if err := checkUnused(newDir); err != nil {
		return rec, err
	}

	old, err := OpenStopped(oldDir)
	if err != nil {
		return rec, err
	}
	defer old.Close()
	table, found, err := old.read()
	if err != nil {
		return rec, err
	}
	if peerAddr == "" {
		if peerAddr, err = old.ownAddr(); err != nil {
			return rec, err
		}
	}

	first := table.Refound(tokenfloor.After(table.LastToken(), found.LastWrite, time.Now()))
	if err := setPause(first, pause(found)); err != nil {
		return found, err
	}
	oldOrigin, _ := readOrigin(old.Dir, old.Incarnation) // an unreadable origin is unknown, and must not prevent a recovery
	node := Options{Dir: newDir, NodeID: old.NodeID, ClusterName: old.ClusterName, LogStore: old.LogStore}
	return found, NewCluster{
		Node: node, PeerAddr: peerAddr, Table: first, Index: found.Index, Term: max(found.Term, old.Term),
		Ancestor: origin.NewCluster(table.ClusterID(), oldOrigin),
	}.Create()
}

// setPause replaces the pause of a table that no node has used yet.
func setPause(table *fsm.Table, d time.Duration) error {
	entry, err := fsm.AppendEntry(nil, &fsm.Entry{Epoch: table.Epoch(), Ops: []fsm.Op{{Kind: fsm.KindPause, Delay: d}}})
	if err != nil {
		return err
	}
	return table.Apply(table.AppliedIndex(), entry).Err
}

// PreviewRecovery is documented at cluster.PreviewRecovery.
func PreviewRecovery(dir string) (Recovered, error) {
	d, err := OpenStopped(dir)
	if err != nil {
		return Recovered{}, err
	}
	defer d.Close()
	_, rec, err := d.read()
	return rec, err
}

// read returns the directory's lock table and a description of it.
func (d *Stopped) read() (*fsm.Table, Recovered, error) {
	if len(d.Problems) > 0 {
		return nil, Recovered{}, d.unrecoverable(d.Problems...)
	}
	table, index, term, err := d.replay()
	if err != nil {
		return nil, Recovered{}, err
	}
	return table, Recovered{
		NodeID: d.NodeID, ClusterName: d.ClusterName, ClusterID: d.ClusterID, Index: index, Term: term,
		LastWrite: d.writeTime(index), Locks: table.Len(), LongestLease: table.LongestLease(), PauseLeft: table.PauseLeft(),
	}, nil
}

// writeTime returns when an entry was appended or, if only a snapshot has it, when the newest snapshot was taken.
func (d *Stopped) writeTime(index uint64) time.Time {
	l, err := d.entry(index)
	if err == nil || len(d.Snapshots) == 0 {
		return l.AppendedAt
	}
	_, _, unixMilli := parseSnapshotName(d.Snapshots[len(d.Snapshots)-1].ID)
	return time.UnixMilli(int64(unixMilli))
}

// unrecoverable returns the error for a directory that cannot be recovered from.
func (d *Stopped) unrecoverable(problems ...error) error {
	err := errors.Join(problems...)
	if errors.Is(err, errNewer) || errors.Is(err, fsm.ErrVersion) {
		return fmt.Errorf("read %s: %w; recover with the version that wrote it", d.Dir, err)
	}
	return fmt.Errorf("%s is corrupt and may be incomplete: %w; "+
		"keep it, and recover from another node or restore a backup into a new cluster", d.Dir, err)
}

// replay restores the newest intact snapshot and applies the log after it. The log must reach at least as
// far as any newer, corrupt snapshot.
func (d *Stopped) replay() (table *fsm.Table, index, term uint64, err error) {
	table = seeded.NewTable()
	var problems []error
	for _, s := range slices.Backward(d.Snapshots) {
		if s.Problem == nil {
			table = s.table
			index = s.Index
			term = s.Term
			break
		}
		problems = append(problems, s.Problem)
		if s.Index > d.Last {
			return nil, 0, 0, d.unrecoverable(problems...)
		}
	}

	hasGap := d.Last > index && d.First > index+1
	if hasGap {
		gap := fmt.Errorf("the log begins at entry %d, but the snapshot ends at %d", d.First, index)
		return nil, 0, 0, d.unrecoverable(append(problems, gap)...)
	}

	for index < d.Last {
		l, err := d.entry(index + 1)
		if err != nil {
			return nil, 0, 0, d.unrecoverable(err)
		}
		if l.Type == raft.LogCommand {
			if res := table.Apply(l.Index, l.Data); res.Err != nil {
				return nil, 0, 0, d.unrecoverable(res.Err)
			}
		}
		index = l.Index
		term = l.Term
	}

	if table.Epoch() == 0 { // no Takeover was applied
		return nil, 0, 0, fmt.Errorf("%s never belonged to a cluster with a leader: there is nothing to recover", d.Dir)
	}
	return table, index, term, nil
}

// members returns the newest configuration, in the form of StoredSnapshot.Members.
func (d *Stopped) members() (members []string, err error) {
	var covered uint64
	for _, s := range d.Snapshots {
		if s.Problem == nil {
			members = s.Members
			covered = s.Index
		}
	}

	// The last configuration in the log after that snapshot overrides the snapshot's.
	for i := d.Last; i > covered; i-- {
		l, err := d.entry(i)
		if err != nil {
			return nil, d.unrecoverable(err)
		}
		if l.Type == raft.LogConfiguration {
			return memberAddrs(raft.DecodeConfiguration(l.Data)), nil
		}
	}
	return members, nil
}

// MemberAddrs returns the Raft addresses in the newest configuration.
func (d *Stopped) MemberAddrs() (addrs []raft.ServerAddress, err error) {
	members, err := d.members()
	for _, m := range members {
		addrs = append(addrs, raft.ServerAddress(strings.TrimSuffix(m, nonVoterSuffix)))
	}
	return addrs, err
}

// ownAddr returns this node's peer address in the newest configuration.
func (d *Stopped) ownAddr() (string, error) {
	members, err := d.members()
	if err != nil {
		return "", err
	}

	for _, m := range members {
		if strings.HasSuffix(m, nonVoterSuffix) {
			continue
		}
		if name, addr, err := serverid.ParseAddress(raft.ServerAddress(m)); err == nil && name.Node == d.NodeID {
			return addr, nil
		}
	}
	return "", fmt.Errorf("%s was not a voter when it stopped: recover from a node that was", d.NodeID)
}

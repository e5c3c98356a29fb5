package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
)

// Recovered says what Recover found and made.
type Recovered struct {
	NodeID, ClusterName string
	Index               uint64 // of the last log entry that was taken over
	Locks               int
}

// Recover makes, from the data directory of the only node that is left, a new one in which
// that node is a cluster by itself: with every lock and token that it knew, and
// each lease whole again, because others may have known of a later renewal. The old
// directory is only read. The new one appears when it is complete.
//
// The new directory is another server, and its cluster gets an id of its own. So should
// the lost nodes turn up again with their disks, they and this one turn each other away.
func Recover(oldDir, newDir, peerAddr string) (rec Recovered, err error) {
	newDir = filepath.Clean(newDir) // a slash at its end would put what is made aside into it
	if _, err := os.Lstat(newDir); !errors.Is(err, fs.ErrNotExist) {
		return rec, fmt.Errorf("%s is there already: name a directory that is not", newDir)
	}
	old, err := OpenStopped(oldDir)
	if err != nil {
		return rec, err
	}
	defer old.Close()
	if len(old.Problems) > 0 {
		return rec, old.unfit(old.Problems...)
	}
	table, index, term, err := old.table()
	if err != nil {
		return rec, err
	}
	if peerAddr == "" {
		if peerAddr, err = old.ownAddr(); err != nil {
			return rec, err
		}
	}
	rec = Recovered{NodeID: old.NodeID, ClusterName: old.ClusterName, Index: index, Locks: table.Len()}
	if err := makeDataDir(filepath.Dir(newDir)); err != nil {
		return rec, err
	}
	aside, err := os.MkdirTemp(filepath.Dir(newDir), filepath.Base(newDir)+".*") // a name that nothing has
	if err != nil {
		return rec, err
	}
	defer func() {
		if err != nil {
			_ = os.RemoveAll(aside)
		}
	}()
	if err := refound(old, aside, peerAddr, table, index, max(term, old.Term)); err != nil {
		return rec, fmt.Errorf("write %s: %w", aside, err)
	}
	if err := os.Rename(aside, newDir); err != nil {
		return rec, err
	}
	return rec, syncDir(filepath.Dir(newDir))
}

// unfit says why nothing is recovered from a directory.
func (d *Stopped) unfit(problems ...error) error {
	err := errors.Join(problems...)
	if errors.Is(err, errNewer) || errors.Is(err, fsm.ErrVersion) {
		return fmt.Errorf("%s cannot be read: %w; recover with the version that wrote it", d.Dir, err)
	}
	return fmt.Errorf("%s is damaged, and may not have all that it should: %w; recover from another node, or restore a backup into a new cluster", d.Dir, err)
}

// table replays the newest snapshot that is whole and the log behind it, which has to make
// up for newer ones.
func (d *Stopped) table() (table *fsm.Table, index, term uint64, err error) {
	table = seeded.NewTable()
	var problems []error
	for _, s := range slices.Backward(d.Snapshots) {
		if s.Problem == nil {
			table, index, term = s.table, s.Index, s.Term
			break
		}
		if problems = append(problems, s.Problem); s.Index > d.Last {
			return nil, 0, 0, d.unfit(problems...)
		}
	}
	if d.Last > index && d.First > index+1 {
		return nil, 0, 0, d.unfit(append(problems, fmt.Errorf("its log begins at entry %d, and its snapshot ends at %d", d.First, index))...)
	}
	for index < d.Last {
		l, err := d.entry(index + 1)
		if err != nil {
			return nil, 0, 0, err
		}
		if l.Type == raft.LogCommand {
			if res := table.Apply(l.Index, l.Data); res.Err != nil {
				return nil, 0, 0, res.Err
			}
		}
		index, term = l.Index, l.Term
	}
	if table.Epoch() == 0 {
		return nil, 0, 0, fmt.Errorf("%s has never been in a cluster that had a leader: there is nothing to recover", d.Dir)
	}
	return table, index, term, nil
}

// ownAddr is the peer address under which the newest configuration has this node.
func (d *Stopped) ownAddr() (string, error) {
	var conf raft.Configuration
	for i := d.Last; i > 0 && i >= d.First && len(conf.Servers) == 0; i-- {
		l, err := d.entry(i)
		if err != nil {
			return "", err
		}
		if l.Type == raft.LogConfiguration {
			conf = raft.DecodeConfiguration(l.Data)
		}
	}
	members := memberAddrs(conf)
	for _, s := range slices.Backward(d.Snapshots) {
		if len(members) == 0 && s.Problem == nil {
			members = s.Members
		}
	}
	for _, m := range members {
		if strings.HasSuffix(m, noVote) {
			continue
		}
		if name, addr, err := serverid.ParseAddress(raft.ServerAddress(m)); err == nil && name.Node == d.NodeID {
			return addr, nil
		}
	}
	return "", fmt.Errorf("%s was no voting member when it stopped: recover from one that was", d.NodeID)
}

// refound writes a data directory whose only content is a snapshot of the table, with
// this node as the only member.
func refound(old *Stopped, dir, peerAddr string, table *fsm.Table, index, term uint64) (err error) {
	s, err := Open(Options{Dir: dir, NodeID: old.NodeID, ClusterName: old.ClusterName, LogStore: old.LogStore, Timeout: time.Minute})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if err := s.Stable.SetUint64(keyCurrentTerm, term); err != nil {
		return err
	}
	conf := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: s.Identity.Self.ID(), Address: s.Identity.Self.At(peerAddr)}}}
	_, trans := raft.NewInmemTransport("")
	sink, err := s.Snapshots.Create(raft.SnapshotVersionMax, index, term, conf, index, trans)
	if err != nil {
		return err
	}
	view := table.Refound().Freeze()
	defer view.Release()
	if err := view.Persist(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return err
	}
	return s.readBack(view)
}

// readBack compares the snapshot that was written with what it should hold.
func (s *Store) readBack(want *fsm.Frozen) error {
	list, err := s.Snapshots.List()
	if err != nil || len(list) != 1 {
		return fmt.Errorf("%d snapshots instead of one: %w", len(list), err)
	}
	_, rc, err := s.Snapshots.Open(list[0].ID)
	if err != nil {
		return err
	}
	defer rc.Close()
	back := seeded.NewTable()
	if err := back.Restore(rc); err != nil {
		return err
	}
	if back.Hash() != want.Hash() {
		return errors.New("what was written came back altered")
	}
	return nil
}

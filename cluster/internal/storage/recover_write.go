package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/origin"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
	"github.com/holdfast-lock/holdfast/internal/atomicfile"
)

// NewCluster is the first state of a single-node cluster that continues another.
type NewCluster struct {
	Node        Options
	PeerAddr    string
	Table       *fsm.Table
	Index, Term uint64
	Ancestor    origin.Cluster
}

func checkUnused(dir string) error {
	dir = filepath.Clean(dir)
	if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s already exists: name a new directory", dir)
	}
	return nil
}

// Create writes the data directory under a temporary name, so that it appears only when it is complete.
func (c NewCluster) Create() (err error) {
	if err := checkUnused(c.Node.Dir); err != nil {
		return err
	}
	dir := filepath.Clean(c.Node.Dir) // a trailing slash would put the temporary directory inside it
	if err := makeDataDir(filepath.Dir(dir)); err != nil {
		return err
	}
	tmp, err := os.MkdirTemp(filepath.Dir(dir), filepath.Base(dir)+".*")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = os.RemoveAll(tmp)
		}
	}()
	if err := c.write(tmp); err != nil {
		return fmt.Errorf("write %s: %w", tmp, err)
	}

	if err := os.Rename(tmp, dir); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(dir))
}

// write fills dir with only a snapshot of the table, with this node as the only member.
func (c NewCluster) write(dir string) (err error) {
	options := c.Node
	options.Dir = dir
	options.Timeout = time.Minute
	s, err := Open(options)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()

	if err := s.Stable.SetUint64(keyCurrentTerm, c.Term); err != nil {
		return err
	}

	if err := s.SaveOrigin(c.Ancestor.Recovered()); err != nil {
		return err
	}

	self := raft.Server{Suffrage: raft.Voter, ID: s.Identity.Self.ID(), Address: s.Identity.Self.At(c.PeerAddr)}
	conf := raft.Configuration{Servers: []raft.Server{self}}
	_, trans := raft.NewInmemTransport("") // raft needs one to encode the metadata's deprecated field Peers
	sink, err := s.Snapshots.Create(raft.SnapshotVersionMax, c.Index, c.Term, conf, c.Index, trans)
	if err != nil {
		return err
	}

	frozen := c.Table.Freeze()
	defer frozen.Release()
	if err := frozen.Persist(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return err
	}
	return s.verifySnapshot(frozen)
}

// verifySnapshot reads back the snapshot that was written and compares it with want.
func (s *Store) verifySnapshot(want *fsm.Frozen) error {
	list, err := s.Snapshots.List()
	if err != nil {
		return err
	}
	if len(list) != 1 {
		return fmt.Errorf("verify the snapshot: found %d snapshots instead of one", len(list))
	}

	_, rc, err := s.Snapshots.Open(list[0].ID)
	if err != nil {
		return err
	}
	defer rc.Close()
	readBack := seeded.NewTable()
	if err := readBack.Restore(rc); err != nil {
		return err
	}
	if readBack.Hash() != want.Hash() {
		return errors.New("verify the snapshot: it differs from what was written")
	}
	return nil
}

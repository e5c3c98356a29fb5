package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"reflect"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

// stableStore is a raft.StableStore whose faults are final. Each write costs two fsyncs, and an election waits for the
// candidate's writes and then for the voter's, so it makes as few as it can:
//
//   - Raft writes a vote's term and then its candidate, and acts on the vote only after both. The term is kept back
//     and written in the candidate's transaction. This is the atomic vote rule of package failover.
//   - Raft writes the current term again when a candidate hears a leader. That write is skipped.
//
// Only raft's main loop calls it.
type stableStore struct {
	guard *failStop
	store *checksumStore
	// bolt calls write with the open bbolt file; see boltLog.write.
	bolt func(write func(*raftboltdb.BoltStore) error) error

	term     []byte // as last written by this process
	voteTerm []byte // not written yet
}

func (s *stableStore) Set(k, v []byte) error {
	switch {
	case bytes.Equal(k, keyLastVoteTerm):
		s.voteTerm = v
		return nil
	case bytes.Equal(k, keyCurrentTerm) && bytes.Equal(v, s.term):
		return nil
	}

	defer s.guard.fsyncs.vote.ObserveSince(time.Now())
	defer s.guard.fsyncs.latest.begin(boltFsyncs).end()
	return s.guard.run(OpWriteVote, s.guard.timeout, func() error {
		if bytes.Equal(k, keyLastVoteCand) && s.voteTerm != nil {
			return s.writeVote(v)
		}
		err := s.store.Set(k, v)
		if err == nil && bytes.Equal(k, keyCurrentTerm) {
			s.term = v
		}
		return err
	})
}

// writeVote writes the candidate, and the term that Set has kept back, in one transaction. That bypasses
// checksumStore, so it adds the checksums and updates the watermark itself.
func (s *stableStore) writeVote(candidate []byte) error {
	term := s.voteTerm
	s.voteTerm = nil
	err := s.bolt(func(store *raftboltdb.BoltStore) error {
		return databaseOf(store).Update(func(tx *bbolt.Tx) error {
			values := tx.Bucket([]byte(stableBucket))
			return errors.Join(
				values.Put(keyLastVoteTerm, withChecksum(keyLastVoteTerm, term)),
				values.Put(keyLastVoteCand, withChecksum(keyLastVoteCand, candidate)))
		})
	})
	if err != nil {
		return err
	}

	return errors.Join(
		s.store.watermark.noteValue(keyLastVoteTerm, term),
		s.store.watermark.noteValue(keyLastVoteCand, candidate))
}

// databaseOf returns the store's database. raft-boltdb exports neither that nor a write of two values.
func databaseOf(store *raftboltdb.BoltStore) *bbolt.DB {
	field := reflect.ValueOf(store).Elem().FieldByName("conn")
	return reflect.NewAt(field.Type().Elem(), field.UnsafePointer()).Interface().(*bbolt.DB)
}

func (s *stableStore) SetUint64(k []byte, v uint64) error {
	return s.Set(k, binary.BigEndian.AppendUint64(nil, v))
}

func (s *stableStore) Get(k []byte) (v []byte, err error) {
	err = s.guard.run(OpReadVote, s.guard.timeout, func() (err error) {
		v, err = s.store.Get(k)
		return err
	})
	return v, err
}

func (s *stableStore) GetUint64(k []byte) (v uint64, err error) {
	err = s.guard.run(OpReadVote, s.guard.timeout, func() (err error) {
		v, err = s.store.GetUint64(k)
		return err
	})
	return v, err
}

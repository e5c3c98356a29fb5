package storage

import (
	"errors"
	"testing"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

// A vote's term reaches the disk only together with its candidate. The rule is named in package failover.
func TestRuleAtomicVote(t *testing.T) {
	t.Parallel()
	s := newDir(t, defaultLogStore()).open()
	defer s.Close()
	expect := func(err error, wantTerm uint64, wantCandidate string) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		term, _ := s.checksummed.GetUint64(keyLastVoteTerm) // neither is found before the first vote
		candidate, _ := s.checksummed.Get(keyLastVoteCand)
		if term != wantTerm || string(candidate) != wantCandidate {
			t.Errorf("the saved vote is for %q in term %d, want %q in %d", candidate, term, wantCandidate, wantTerm)
		}
	}
	expect(s.Stable.SetUint64(keyLastVoteTerm, 1), 0, "")
	expect(s.Stable.Set(keyLastVoteCand, []byte("n2")), 1, "n2")
	expect(s.Stable.SetUint64(keyLastVoteTerm, 2), 1, "n2")
	expect(s.Stable.Set(keyLastVoteCand, []byte("n3")), 2, "n3")
}

// A crash between two transactions would pair the vote's term with the previous candidate.
func TestVoteIsOneTransaction(t *testing.T) {
	t.Parallel()
	s := newDir(t, defaultLogStore()).open()
	defer s.Close()
	lastTransaction := func() (id int) {
		t.Helper()
		err := s.Stable.(*stableStore).bolt(func(store *raftboltdb.BoltStore) error {
			return databaseOf(store).View(func(tx *bbolt.Tx) error {
				id = tx.ID()
				return nil
			})
		})
		if err != nil {
			t.Fatal(err)
		}
		return id
	}

	before := lastTransaction()
	err := errors.Join(s.Stable.SetUint64(keyLastVoteTerm, 1), s.Stable.Set(keyLastVoteCand, []byte("n2")))
	if err != nil {
		t.Fatal(err)
	}
	if n := lastTransaction() - before; n != 1 {
		t.Errorf("the vote took %d transactions", n)
	}
}

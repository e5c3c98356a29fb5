//go:build integration

package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func openCutStore(t *testing.T, dir, store string) (*Store, error) {
	return Open(Options{
		Dir: dir, NodeID: "n1", ClusterName: "test", LogStore: store,
		Timeout: time.Minute, OnFail: func(err error) { t.Errorf("storage: %v", err) },
	})
}

// read fills the model from the store.
func (r *model) read(s *Store) (err error) {
	if r.first, err = s.Log.FirstIndex(); err != nil {
		return err
	}
	if r.last, err = s.Log.LastIndex(); err != nil {
		return err
	}
	for i := r.first; i <= r.last && i > 0; i++ {
		var l raft.Log
		if err := s.Log.GetLog(i, &l); err != nil {
			return fmt.Errorf("entry %d of %d to %d: %w", i, r.first, r.last, err)
		}
		r.seeds[i] = binary.BigEndian.Uint64(l.Data)
	}
	if r.term, err = s.checksummed.uint64OrZero(keyCurrentTerm); err != nil {
		return err
	}
	if r.voted, err = s.checksummed.uint64OrZero(keyLastVoteTerm); err != nil || r.voted == 0 {
		return err
	}
	cand, err := s.Stable.Get(keyLastVoteCand)
	if len(cand) == 8 {
		r.cand = binary.BigEndian.Uint64(cand)
	}
	if okOrNotFound(err) { // the very first vote was interrupted between its term and its candidate
		return nil
	}
	return err
}

// writer uses the store as raft does, and prints a line before and after each operation.
type writer struct {
	model
	s   *Store
	rnd *rand.Rand

	snapshot uint64 // index of the newest snapshot; entries up to it are committed and never replaced
	lingers  bool   // pause between a snapshot and the compaction, which a random cut would rarely hit
}

// writeUntilKilled is the writer process of TestPowerCut.
func writeUntilKilled(t *testing.T, dir string) {
	s, err := openCutStore(t, dir, os.Getenv("HOLDFAST_TEST_LOG_STORE"))
	if err != nil {
		t.Fatal(err)
	}
	seed, _ := strconv.ParseUint(os.Getenv("HOLDFAST_TEST_SEED"), 10, 64)
	w := &writer{model: model{seeds: map[uint64]uint64{}}, s: s, rnd: rand.New(rand.NewPCG(seed, 2)), lingers: seed%4 == 3}
	if err := w.read(s); err != nil {
		t.Fatal(err)
	}
	snaps, err := s.Snapshots.List()
	if err != nil {
		t.Fatal(err)
	}
	if len(snaps) > 0 {
		w.snapshot = snaps[0].Index
	}
	for {
		if err := w.step(); err != nil {
			t.Fatal(err)
		}
	}
}

func (w *writer) do(f func() error, op string, args ...uint64) error {
	line := op
	for _, a := range args {
		line += fmt.Sprint(" ", a)
	}
	fmt.Println(line)
	if err := f(); err != nil {
		return fmt.Errorf("%s: %w", line, err)
	}
	fmt.Println("done")
	return nil
}

func (w *writer) step() error {
	switch dice := w.rnd.IntN(40); {
	case dice == 0:
		return w.election()
	case dice == 1 && w.last > w.snapshot+1:
		return w.conflict()
	case dice == 2 && w.last > w.snapshot+20:
		return w.compact()
	default:
		return w.append()
	}
}

func (w *writer) append() error {
	seed, size := w.rnd.Uint64(), 8+w.rnd.IntN(300)
	if w.rnd.IntN(30) == 0 {
		size = 1 << 18 // large enough to cause segment rotation
	}
	var logs []*raft.Log
	for i := w.last + 1; i <= w.last+1+uint64(w.rnd.IntN(8)); i++ {
		data := make([]byte, size)
		binary.BigEndian.PutUint64(data, seed)
		logs = append(logs, &raft.Log{Index: i, Term: max(w.term, 1), Data: data})
	}
	lo, hi := logs[0].Index, logs[len(logs)-1].Index
	leads := w.rnd.IntN(2) == 0
	w.s.async.needsFollowers = func() bool { return leads }
	if err := w.do(func() error {
		return errors.Join(w.s.Log.StoreLogs(logs), w.s.WaitDurable(hi, nil))
	}, "append", lo, hi, seed); err != nil {
		return err
	}
	if w.last = hi; w.first == 0 {
		w.first = lo
	}
	return nil
}

// election writes a term and a vote in that term, in raft's order.
func (w *writer) election() error {
	w.term++
	if err := w.do(func() error { return w.s.Stable.SetUint64(keyCurrentTerm, w.term) }, "term", w.term); err != nil {
		return err
	}
	cand := w.rnd.Uint64()
	return w.do(func() error {
		return errors.Join(w.s.Stable.SetUint64(keyLastVoteTerm, w.term), w.s.Stable.Set(keyLastVoteCand, binary.BigEndian.AppendUint64(nil, cand)))
	}, "vote", w.term, cand)
}

// conflict deletes a suffix of the log, as a follower of a new leader does.
func (w *writer) conflict() error {
	from := w.last - uint64(w.rnd.IntN(int(min(w.last-w.snapshot-1, 10))))
	last := w.last
	if err := w.do(func() error { return w.s.Log.DeleteRange(from, last) }, "tail", from); err != nil {
		return err
	}
	w.last = from - 1
	return nil
}

// compact writes a snapshot, of which the store keeps two, and deletes a prefix of the log.
func (w *writer) compact() error {
	upTo := w.last - 10
	var newest raft.Log // a snapshot whose term differs from its last entry's would replace the log
	if err := w.s.Log.GetLog(upTo, &newest); err != nil {
		return err
	}
	w.snapshot = upTo
	_, trans := raft.NewInmemTransport("n1")
	conf := raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: "n1"}}}
	return w.do(func() error {
		sink, err := w.s.Snapshots.Create(raft.SnapshotVersionMax, upTo, newest.Term, conf, 1, trans)
		if err != nil {
			return err
		}
		if _, err := io.CopyN(sink, noise(w.rnd), 1<<16); err != nil {
			return err
		}
		if err := sink.Close(); err != nil {
			return err
		}
		if w.lingers {
			time.Sleep(time.Minute)
		}
		first := w.first
		w.first = upTo + 1
		return w.s.Log.DeleteRange(first, upTo)
	}, "head", upTo)
}

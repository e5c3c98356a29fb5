package storage

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

// rollBack corrupts the newer meta page of a bbolt file. bbolt takes that for a torn write and opens the
// state before the last write.
func rollBack(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return err
	}
	meta, err := readBoltMeta(f, st.Size())
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte{0xff, 0xff}, int64(meta.tx%2)*int64(meta.pageSize)+boltHeaderLen+boltMetaChecksumAt+4)
	return err
}

// A store that has lost its last write is refused, whatever that write was.
func TestStoreBehindItsWatermark(t *testing.T) {
	t.Parallel()
	d := usedDirIn(t, LogStoreBolt)
	if err := rollBack(filepath.Join(d.Dir, boltName)); err != nil {
		t.Fatal(err)
	}
	d.refuses(d.Dir, "is corrupt", "was written", "rejoin")
}

func TestWatermark(t *testing.T) {
	t.Parallel()
	cand := func(s string) func(*checksumStore) error {
		return func(s2 *checksumStore) error { return s2.Set(keyLastVoteCand, []byte(s)) }
	}
	term := func(k []byte, v uint64) func(*checksumStore) error {
		return func(s *checksumStore) error { return s.SetUint64(k, v) }
	}
	logs := func(from, to uint64) func(*checksumStore) error {
		return func(s *checksumStore) error {
			for i := from; i <= to; i++ {
				if err := s.StoreLogs([]*raft.Log{{Index: i, Term: 1}}); err != nil {
					return err
				}
			}
			return nil
		}
	}
	del := func(lo, hi uint64) func(*checksumStore) error {
		return func(s *checksumStore) error { return s.DeleteRange(lo, hi) }
	}
	type steps []func(*checksumStore) error
	for name, c := range map[string]struct {
		recorded, bypassed steps // writes that update the watermark; writes that bypass it
		want               string
	}{
		"nothing":              {},
		"as recorded":          {recorded: steps{logs(1, 3), term(keyCurrentTerm, 2), term(keyLastVoteTerm, 2), cand("a")}},
		"newer than recorded":  {recorded: steps{logs(1, 3), term(keyCurrentTerm, 2)}, bypassed: steps{logs(4, 5), term(keyCurrentTerm, 3)}},
		"newer vote":           {recorded: steps{term(keyLastVoteTerm, 2), cand("a")}, bypassed: steps{term(keyLastVoteTerm, 3), cand("b")}},
		"vote half written":    {recorded: steps{term(keyLastVoteTerm, 2), cand("a"), term(keyLastVoteTerm, 3)}, bypassed: steps{cand("b")}},
		"entry lost":           {recorded: steps{logs(1, 3)}, bypassed: steps{del(3, 3)}, want: "ends at entry 2, but entry 3"},
		"all lost":             {recorded: steps{logs(1, 3)}, bypassed: steps{del(1, 3)}, want: "ends at entry 0, but entry 3"},
		"term lost":            {recorded: steps{term(keyCurrentTerm, 2)}, bypassed: steps{term(keyCurrentTerm, 1)}, want: "term is 1, but term 2"},
		"vote lost":            {recorded: steps{term(keyLastVoteTerm, 2)}, bypassed: steps{term(keyLastVoteTerm, 1)}, want: "for term 1, but a vote for term 2"},
		"candidate lost":       {recorded: steps{term(keyLastVoteTerm, 2), cand("a")}, bypassed: steps{cand("b")}, want: "not for the candidate"},
		"prefix deleted":       {recorded: steps{logs(1, 5), del(1, 3)}},
		"suffix deleted":       {recorded: steps{logs(1, 5), del(4, 5)}},
		"all deleted":          {recorded: steps{logs(1, 5), del(1, 5)}},
		"deleted and replaced": {recorded: steps{logs(1, 5), del(3, 5), logs(3, 4)}, bypassed: steps{del(4, 4)}, want: "ends at entry 3, but entry 4"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := bubble.TempDir(t)
			s := &Store{dir: dir, guard: &failStop{onFail: func(err error) { t.Error(err) }}}
			if err := errors.Join(s.newBolt(LogStoreBolt), s.openBolt(), s.openChecksummed()); err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			for _, step := range c.recorded {
				if err := step(s.checksummed); err != nil {
					t.Fatal(err)
				}
			}
			unmarked := *s.checksummed
			unmarked.watermark = nil
			for _, step := range c.bypassed {
				if err := step(&unmarked); err != nil {
					t.Fatal(err)
				}
			}
			m, err := openWatermark(dir)
			if err != nil {
				t.Fatal(err)
			}
			defer m.close()
			_, err = m.check(s.checksummed)
			if (c.want == "") != (err == nil) || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Fatalf("got %v, want %q", err, c.want)
			}
		})
	}
}

package replicacheck

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
)

type sampledTable struct {
	*Sampler
	t *testing.T
}

// withSampler runs test in virtual time, with a table that has applied and sampled a takeover at index 1.
func withSampler(t *testing.T, test func(*testing.T, sampledTable)) {
	synctest.Test(t, func(t *testing.T) {
		s := sampledTable{NewSampler(seeded.NewTable(), 0), t}
		go s.Run(t.Context())
		time.Sleep(Period + time.Second)
		s.expect()
		s.apply(0, fsm.Op{Kind: fsm.KindTakeover, Takeover: &fsm.Takeover{NodeID: "n1"}})
		test(t, s)
	})
}

var tick = fsm.Op{Kind: fsm.KindTick}

// apply applies the next entry, which the leader has appended at the given second.
func (s sampledTable) apply(second int64, ops ...fsm.Op) {
	entry, err := fsm.AppendEntry(nil, &fsm.Entry{Epoch: s.table.Epoch(), Ops: ops})
	if err != nil {
		s.t.Fatal(err)
	}
	s.table.Apply(s.table.AppliedIndex()+1, entry)
	s.Applied(time.Unix(second, 0))
	synctest.Wait()
}

func (s sampledTable) expect(indexes ...uint64) {
	s.t.Helper()
	if got := s.Samples(); !slices.EqualFunc(got, indexes, func(a Sample, index uint64) bool { return a.Index == index }) {
		s.t.Fatalf("samples %v, want the indexes %v", got, indexes)
	}
}

func TestFirstEntryOfEachMinuteIsSampled(t *testing.T) {
	withSampler(t, func(_ *testing.T, s sampledTable) {
		for _, second := range []int64{59, 60, 119, 3600, 3601} {
			s.apply(second, tick)
		}
		s.expect(1, 3, 5)

		s.apply(130, tick) // the leader's clock has been corrected
		s.apply(180, tick)
		s.expect(3, 5, 7, 8)
	})
}

func TestIdleTableIsSampledRepeatedly(t *testing.T) {
	withSampler(t, func(t *testing.T, s sampledTable) {
		for range 3 {
			s.apply(0, tick)
			time.Sleep(29 * time.Second)
		}
		s.expect(1)

		time.Sleep(6 * time.Second)
		s.expect(1, 4)
		time.Sleep(time.Hour)
		s.expect(1, 4)
		if age := time.Since(s.Samples()[1].Taken); age > 30*time.Second {
			t.Errorf("the last sample is %v old", age)
		}
	})
}

func TestTurnIsSkippedWhileAViewIsHashed(t *testing.T) {
	withSampler(t, func(t *testing.T, s sampledTable) {
		var grants []fsm.Op
		for i := range 500 {
			grants = append(grants, fsm.Op{Kind: fsm.KindGrant, Key: fmt.Sprintf("%0500d", i), Lease: time.Second})
		}
		s.apply(60, grants...)
		want := s.table.Hash()
		s.apply(120, fsm.Op{Kind: fsm.KindRelease, Key: grants[499].Key, Token: 500})
		s.expect(1)

		time.Sleep(time.Second)
		s.apply(121, tick)
		s.apply(180, tick)
		time.Sleep(time.Second)
		s.expect(1, 2, 5)
		if got := s.Samples()[1].Hash; got != want {
			t.Errorf("hash %x, want %x", got, want)
		}
	})
}

// Nodes of different releases exchange reports.
func TestReportFormat(t *testing.T) {
	const want = `{"incarnation":"0a","version":"v1","samples":[{"index":7,"hash":"9223372036854775809","taken":"1970-01-01T00:00:01Z"}]}`
	got, err := json.Marshal(Report{"0a", "v1", []Sample{{7, 1<<63 + 1, time.Unix(1, 0).UTC()}}})
	if err != nil || string(got) != want {
		t.Errorf("%s, %v", got, err)
	}
}

package logtest

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
)

// The earlier an entry is, the longer its callback takes, so concurrent callbacks would finish in reverse.
func TestResultsAreReportedInLogOrder(t *testing.T) {
	for name, tc := range map[string]struct {
		hold bool
		fail error
	}{
		"committed":         {},
		"failed":            {fail: fsm.ErrNotExecuted},
		"held back":         {hold: true},
		"held back, failed": {hold: true, fail: fsm.ErrUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				entry, err := fsm.AppendEntry(nil, &fsm.Entry{Ops: []fsm.Op{{Kind: fsm.KindTick}}})
				if err != nil {
					t.Fatal(err)
				}
				log := New(seeded.NewTable())
				log.Set(tc.hold, tc.fail)
				want := []int{0, 1, 2, 3}
				var got []int
				var reported sync.WaitGroup
				for _, i := range want {
					reported.Add(1)
					log.Propose(entry, func(fsm.Result, error) {
						time.Sleep(time.Duration(len(want)-i) * time.Second)
						got = append(got, i)
						reported.Done()
					})
				}
				log.Set(false, nil)
				reported.Wait()
				if !slices.Equal(got, want) {
					t.Errorf("results were reported in the order %v, want %v", got, want)
				}
			})
		})
	}
}

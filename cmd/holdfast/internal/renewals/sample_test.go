package renewals

import (
	"testing"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

// A release is evidence that the holder is alive, so an expiry must never look like one.
func TestHowAGrantEnds(t *testing.T) {
	for name, c := range map[string]struct {
		pages []adminapi.LockList
		want  state
	}{
		"long before its deadline":      {[]adminapi.LockList{{ClusterClockMS: 14_000}}, released},
		"at a deadline that rounds up":  {[]adminapi.LockList{{ClusterClockMS: 14_999}}, expired},
		"between two pages":             {[]adminapi.LockList{{ClusterClockMS: 14_900}, {ClusterClockMS: 15_100}}, expired},
		"among grants that are omitted": {[]adminapi.LockList{{ClusterClockMS: 14_000, Total: 1}}, unlisted},
	} {
		var s Sample
		s.update([]adminapi.LockList{{Locks: []adminapi.Lock{{Token: "1", LeaseMS: 15_000, RemainingMS: 15_000}}}})
		g := s.grants["1"]
		s.update(c.pages)
		if g.state != c.want {
			t.Errorf("%s: state %d, want %d", name, g.state, c.want)
		}
	}
}

func TestOnlyTheClientThatLetsLocksExpireIsIgnored(t *testing.T) {
	lock := func(token, label, addr string) adminapi.Lock {
		return adminapi.Lock{Key: token, Token: token, HolderLabel: label, HolderAddr: addr, LeaseMS: 15_000, RemainingMS: 15_000}
	}
	var s Sample
	s.update([]adminapi.LockList{{Locks: []adminapi.Lock{lock("1", "http", "a:1")}}})
	s.update([]adminapi.LockList{{ClusterClockMS: 12_000, Locks: []adminapi.Lock{{Token: "1", LeaseMS: 15_000, RemainingMS: 3_000}}}})
	s.update([]adminapi.LockList{{ClusterClockMS: 16_000, Locks: []adminapi.Lock{
		lock("2", "http", "a:2"), lock("3", "job", "a:3"), lock("4", "http", "b:1"),
	}}})
	if got := s.Punctual(); len(got) != 2 || got[0].Key != "3" {
		t.Error(got)
	}
}

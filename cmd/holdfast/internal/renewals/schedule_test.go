package renewals

import (
	"testing"
	"time"
)

func TestSchedule(t *testing.T) {
	const excuse = 0
	for name, c := range map[string]struct {
		gaps []int64
		want int64
	}{
		"one gap":               {[]int64{7500}, 0},
		"two equal gaps":        {[]int64{7450, 7500}, 7500},
		"two similar gaps":      {[]int64{7200, 7500}, 0},
		"an official client":    {[]int64{5020}, 5000},
		"an extra renewal":      {[]int64{300, 5000}, 5000},
		"a failover":            {[]int64{5000, 5600, 4400}, 5000},
		"a coincidence":         {[]int64{5000, 2000}, 0},
		"a delay by a voter":    {[]int64{5000, excuse, 7300, 2700}, 5000},
		"an excuse that is old": {[]int64{5000, excuse, 7300, 2700, 9000}, 0},
	} {
		var s schedule
		for _, gap := range c.gaps {
			if gap == excuse {
				s.Excuse()
				continue
			}
			s.add(millis(gap), 5*time.Second)
		}
		if s.interval != millis(c.want) || s.Steady() != (c.want > 0) {
			t.Errorf("%s: %+v", name, s)
		}
	}
}

func TestShortLeaseOnABusyMachineIsSteady(t *testing.T) {
	var s schedule
	s.add(1080*time.Millisecond, time.Second)
	if !s.Steady() {
		t.Errorf("%+v", s)
	}
}

func TestNearUsual(t *testing.T) {
	const excuse = 0
	for name, c := range map[string]struct {
		gaps []int64
		want bool
	}{
		"no renewal":            {nil, false},
		"at the bounds":         {[]int64{7000, 3000}, true},
		"once too late":         {[]int64{7001, 5500}, false},
		"once too early":        {[]int64{2999, 5500}, false},
		"a delay by a voter":    {[]int64{5500, excuse, 7300, 2700}, true},
		"an excuse that is old": {[]int64{5500, excuse, 7300, 2700, 9000}, false},
	} {
		var s schedule
		for _, gap := range c.gaps {
			if gap == excuse {
				s.Excuse()
				continue
			}
			s.add(millis(gap), 5*time.Second)
		}
		if s.nearUsual() != c.want || s.Steady() {
			t.Errorf("%s: %+v", name, s)
		}
	}
}

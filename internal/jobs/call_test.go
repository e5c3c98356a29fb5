package jobs

import (
	"strings"
	"testing"
	"time"
)

func TestNextTickWarning(t *testing.T) {
	const s = time.Second
	for name, tc := range map[string]struct {
		done            Done
		callAge, period time.Duration
		want            string
	}{
		"the next tick":                    {Done{CallAge: 60 * s, Age: 59 * s}, 0, time.Minute, "due 1m earlier, so if"},
		"nine tenths of the period":        {Done{CallAge: 54 * s, Age: s}, 0, time.Minute, "due 54s earlier, so if"},
		"just below that":                  {Done{CallAge: 54*s - 1, Age: s}, 0, time.Minute, ""},
		"below it in whole seconds":        {Done{CallAge: 4900 * time.Millisecond, Age: s}, 0, 5 * s, ""},
		"the same tick, after a long wait": {Done{CallAge: time.Hour}, time.Hour - s, time.Minute, ""},
		"the next tick, behind a long run": {Done{CallAge: time.Hour}, s, time.Minute, "only while this one waited"},
		"an earlier call than that run's":  {Done{CallAge: s}, time.Hour, time.Minute, ""},
		"an undated marker":                {Done{Age: 59 * s}, 0, time.Minute, ""},
	} {
		got := tc.done.NextTickWarning(tc.callAge, tc.period, "--once")
		if (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

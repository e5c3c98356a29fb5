package datacmd

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
)

func TestRecoveryPause(t *testing.T) {
	for name, c := range map[string]struct {
		pause   recoveryPause
		running time.Duration
		want    time.Duration
		text    string
	}{
		"longest lease":      {recoveryPause{}, time.Minute, 61 * time.Minute, "longest lease in this data is 1h0m0s"},
		"earlier pause":      {recoveryPause{}, 2 * time.Hour, 2 * time.Hour, "earlier pause"},
		"outdated":           {recoveryPause{unseenLease: 24 * time.Hour}, 0, 24*time.Hour + time.Minute, "may lack longer leases"},
		"outdated and pause": {recoveryPause{unseenLease: 24 * time.Hour}, 48 * time.Hour, 48 * time.Hour, "earlier pause"},
		"shorter":            {recoveryPause{isChosen: true, chosen: time.Minute}, 0, time.Minute, "warning"},
		"longer":             {recoveryPause{isChosen: true, chosen: 9 * time.Hour}, 0, 9 * time.Hour, "until 9h0m0s after"},
		"none":               {recoveryPause{isChosen: true}, time.Hour, 0, "warning"},
	} {
		r := cluster.Recovered{LongestLease: time.Hour, PauseLeft: c.running}
		var out strings.Builder
		c.pause.print(&out, r)
		warns := strings.Contains(out.String(), "warning")
		if got := c.pause.length(r); got != c.want || !strings.Contains(out.String(), c.text) || warns != (c.text == "warning") {
			t.Errorf("%s: a pause of %v, want %v and %q:\n%s", name, got, c.want, c.text, &out)
		}
	}
}

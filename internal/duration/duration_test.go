package duration

import (
	"testing"
	"time"
)

func TestFormat(t *testing.T) {
	for d, want := range map[time.Duration]string{0: "0s", 2 * time.Minute: "2m", time.Hour: "1h", 90 * time.Second: "1m30s", 250 * time.Millisecond: "250ms", 10 * time.Minute: "10m", 20 * time.Hour: "20h"} {
		if got := Format(d); got != want {
			t.Errorf("%d: %q, want %q", d, got, want)
		}
	}
}
